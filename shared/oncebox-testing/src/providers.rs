//! The providers of a test, and which of their names the code under test can reach.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use oncebox::config::Reader;
use oncebox::http::{Response, Transport, TransportError};

use crate::time::PausedClock;
use crate::transport::ScriptedTransport;

/// The provider of the SDK's clients.
pub(crate) const AWS: &str = "AWS";
const URL_SUFFIX: &str = "_URL";

/// The providers of a test by their names. As a transport, it sends each request to the provider whose URL it begins with.
#[derive(Debug, Clone)]
pub(crate) struct Providers {
    clock: PausedClock,
    state: Arc<Mutex<State>>,
    /// The name and the URL of each provider.
    urls: Vec<(String, reqwest::Url)>,
}

#[derive(Debug, Default)]
struct State {
    transports: BTreeMap<String, ScriptedTransport>,
    /// The names of the providers that the code under test has got.
    wired: BTreeSet<String>,
    /// Whether the test is building the code under test, and so takes providers for it.
    is_building: bool,
}

impl Providers {
    pub(crate) fn new(clock: PausedClock) -> Self {
        Self { clock, state: Arc::default(), urls: Vec::new() }
    }

    /// Returns a provider to the test.
    pub(crate) fn named(&self, name: &str) -> ScriptedTransport {
        let (name, mut state) = (name.to_ascii_uppercase(), self.lock());
        if state.is_building {
            state.wired.insert(name.clone());
        }
        state.transports.entry(name).or_insert_with(|| ScriptedTransport::with_clock(self.clock.clone())).clone()
    }

    /// Returns a provider to the wiring of a function. That makes its name known without a setting.
    pub(crate) fn wired(&self, name: &str) -> ScriptedTransport {
        self.lock().wired.insert(name.to_ascii_uppercase());
        self.named(name)
    }

    /// Runs `build`, and counts the providers that it takes as [wired](Self::wired).
    pub(crate) fn building<T>(&self, build: impl FnOnce() -> T) -> T {
        let was_building = std::mem::replace(&mut self.lock().is_building, true);
        let built = build();
        self.lock().is_building = was_building;
        built
    }

    /// Returns the same providers with the URLs of settings such as `MAIL_URL`, which it reads as a function does.
    pub(crate) fn with_urls(&self, settings: &BTreeMap<String, String>) -> Self {
        let urls = settings.iter().filter_map(|(setting, text)| {
            let (name, text) = (setting.strip_suffix(URL_SUFFIX)?, text.clone());
            Some((name.to_owned(), Reader::new(move |_| Some(text.clone())).parse(setting)?))
        });
        Self { urls: urls.collect(), ..self.clone() }
    }

    /// Describes a provider that the test has used and that no code can reach, or the mistyped header of a provider.
    pub(crate) fn mistyped_name(&self, settings: &BTreeMap<String, String>) -> Option<String> {
        let state = self.lock();
        let with_url = settings.keys().filter_map(|setting| setting.strip_suffix(URL_SUFFIX));
        // A test can also give a provider to a client of its own.
        let called = state.transports.iter().filter(|(_, provider)| provider.has_requests()).map(|(name, _)| &**name);
        let known = with_url.chain(called).chain(state.wired.iter().map(String::as_str)).chain([AWS]);
        let known = BTreeSet::from_iter(known.map(str::to_ascii_uppercase));

        state.transports.iter().find_map(|(name, provider)| {
            if known.contains(name) {
                return provider.mistyped_header().map(|problem| format!("the provider {name:?} {problem}"));
            }
            Some(format!(
                "the test uses the provider {name:?}, but no setting, transport or wiring has that name, so nothing calls it; \
                 the providers are {:?}",
                Vec::from_iter(&known)
            ))
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transport for Providers {
    fn send(&self, request: reqwest::Request, max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        let target = request.url();
        let matching = self.urls.iter().filter(|(_, url)| {
            url.origin() == target.origin() && target.path().starts_with(url.path().trim_end_matches('/'))
        });
        let provider = matching.max_by_key(|(_, url)| url.path().len()).map(|(name, _)| self.named(name));
        Box::pin(async move {
            match provider {
                Some(provider) => provider.send(request, max_body).await,
                None => Err(TransportError::NotSent(
                    "no environment variable such as MAIL_URL has the URL of the request".into(),
                )),
            }
        })
    }
}
