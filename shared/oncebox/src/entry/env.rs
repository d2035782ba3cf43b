use std::cell::{RefCell, RefMut};
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use aws_config::SdkConfig;

use crate::config::Reader;
#[cfg(feature = "consumer")]
use crate::consumer::{self, Builder, Consumer, Queue};
use crate::dynamodb::{Database, Table};
#[cfg(feature = "http")]
use crate::http::{self, HttpTransport, Provider, Transport};
use crate::outbox::{self, Outbox};
#[cfg(feature = "relay")]
use crate::relay::{self, Publisher, Relay, Sweeper};
use crate::support::mistakes::Mistake;
use crate::support::mistakes::report::ALLOW_MISTAKES;

/// The settings and clients of a function, from which it is wired. [`run`](crate::run) and the test kit create it.
///
/// A method that reads a missing or invalid setting returns a placeholder. The function then does not start, and one
/// error lists every mistake.
#[derive(derive_more::Debug)]
#[debug("Env")]
pub struct Env {
    /// It also keeps handlers from capturing the `Env`, whose mistakes nobody would report after the start.
    settings: RefCell<Reader>,
    /// Its `settings` have moved to the field above.
    parts: EnvParts,
    /// The name of the consumer that was wired last, which is the default source of [`outbox`](Self::outbox).
    consumer_name: RefCell<Option<String>>,
    /// Created once, although each outbox asks for it.
    #[cfg(feature = "relay")]
    publisher: std::cell::OnceCell<Arc<dyn Publisher>>,
}

/// What an [`Env`] consists of. The test kit replaces the clients, each of which calls AWS or the provider if it is `None`.
#[derive(derive_more::Debug)]
#[debug("EnvParts")]
#[non_exhaustive]
pub struct EnvParts {
    /// The settings.
    pub settings: Reader,
    /// The tables and the clock.
    pub database: Database,
    /// What [`Env::aws`] returns.
    pub aws: SdkConfig,
    /// The queue of a consumer.
    #[cfg(feature = "consumer")]
    pub queue: Option<Arc<dyn Queue>>,
    /// The transport of all HTTP providers.
    #[cfg(feature = "http")]
    pub transport: Option<Arc<dyn Transport>>,
    /// Returns what sends the requests of [`Env::transport`] with this name.
    #[cfg(feature = "http")]
    pub named_transport: Option<NamedTransport>,
    /// The publisher of the relay, of the sweeper and of direct publishing.
    #[cfg(feature = "relay")]
    pub publisher: Option<Arc<dyn Publisher>>,
    /// Is called with the name and the keys of each table that [`Env::table`] returns.
    pub on_table: Option<OnTable>,
    /// Is called with the cause of each failed HTTP request, which is logged but not shown to the client.
    pub on_failed_request: Option<OnFailedRequest>,
}

pub(super) type OnFailedRequest = Arc<dyn Fn(&str) + Send + Sync>;
type OnTable = Box<dyn Fn(&str, &[&str])>;
#[cfg(feature = "http")]
type NamedTransport = Box<dyn Fn(&str) -> Arc<dyn Transport>>;

pub(super) fn take_settings(settings: &mut Reader) -> Reader {
    std::mem::replace(settings, Reader::new(|_| None))
}

impl Env {
    pub(super) fn new(mut parts: EnvParts) -> Self {
        let settings = take_settings(&mut parts.settings).strict();
        let env = Self {
            settings: settings.into(),
            parts,
            consumer_name: RefCell::default(),
            #[cfg(feature = "relay")]
            publisher: std::cell::OnceCell::new(),
        };
        env.allow_mistakes_of_setting();
        env
    }

    /// Starts to build a consumer whose handlers can take `state` as their last argument. Add the handlers with
    /// [`on`](Builder::on), and return the builder.
    ///
    /// `name` begins the key of every inbox row, so a renamed consumer applies redelivered events again. An event without a
    /// handler is retried, unless you [`ignore`](Builder::ignore) its type.
    ///
    /// | Variable | Meaning |
    /// |---|---|
    /// | `INBOX_TABLE`, `QUARANTINE_TABLE` | Required. |
    /// | `OUTBOX_TABLE`, `ROUTES` | Let handlers emit events. Their source is `EVENT_SOURCE`, or else `name`. |
    /// | `TIMERS_TABLE` | Drops the events of cancelled timers. With the outbox and `OUTBOX_FORMAT=10`, it lets handlers set and cancel timers. |
    /// | `PENDING_CALLS_TABLE` | Lets handlers return calls. |
    /// | `CONSUMER_NAME` | If it is set, it must be `name`. |
    /// | `MAX_RECEIVE_COUNT` | If it is set, it must fit the retry window. |
    ///
    /// The other settings of [`consumer::Config`] and [`outbox::Config`] apply too.
    #[cfg(feature = "consumer")]
    pub fn consumer<S: Clone + Send + Sync + 'static>(&self, name: &str, state: S) -> Builder<S> {
        self.consumer_without_state(name).with_state(state)
    }

    #[cfg(feature = "consumer")]
    fn consumer_without_state(&self, name: &str) -> Builder {
        if let Some(stated) = self.optional("CONSUMER_NAME").filter(|stated| stated != name) {
            self.report(
                "CONSUMER_NAME",
                format_args!(
                    "is {stated:?}, but the code names the consumer {name:?}; use the name that its inbox rows have in both"
                ),
            );
        }
        self.consumer_name.replace(Some(name.to_owned()));
        let config = self.read(consumer::Config::read_what_is_set);
        let mut builder = Consumer::new(name, self.database()).config(&config);
        if self.optional("OUTBOX_TABLE").is_some() {
            builder = builder.outbox(self.outbox_of(Some(name)));
        }
        #[cfg(feature = "http")]
        if let Some(table) = self.optional("PENDING_CALLS_TABLE") {
            builder = builder.pending_calls(table);
        }
        match &self.parts.queue {
            Some(queue) => builder.queue(Arc::clone(queue)),
            None => builder,
        }
    }

    /// Returns the relay, with the settings of [`relay::Config`]. Its whole `main` is `oncebox::run(Env::relay)`.
    #[cfg(feature = "relay")]
    #[must_use]
    pub fn relay(&self) -> Relay {
        self.read(relay::Config::read).relay(self.database(), self.publisher())
    }

    /// Returns the sweeper, with the settings of [`relay::Config`]. With `SWEEP=timers`, it fires timers instead.
    #[cfg(feature = "relay")]
    #[must_use]
    pub fn sweeper(&self) -> Sweeper {
        let config = self.read(relay::Config::read);
        if let Err(error) = config.check_format() {
            self.report("OUTBOX_FORMAT", error.problem());
        }
        config.sweeper(self.database(), self.publisher())
    }

    /// Returns the table that `setting` names, with its partition key and its optional sort key.
    #[must_use]
    pub fn table<const N: usize>(&self, setting: &str, keys: [&str; N]) -> Table {
        let name = self.read(|settings| settings.table(setting));
        if let Some(on_table) = self.parts.on_table.as_ref().filter(|_| !name.is_empty()) {
            on_table(&name, &keys);
        }
        Table::new(name, keys)
    }

    /// Reads a required environment variable of your own, as any type with `FromStr` and `Default`.
    #[must_use]
    pub fn setting<T: FromStr<Err: Display> + Default>(&self, name: &str) -> T {
        self.read(|settings| settings.parse(name)).unwrap_or_default()
    }

    /// Reads an environment variable of your own, or returns `default` if it is not set. An invalid value is a mistake.
    #[must_use]
    pub fn setting_or<T: FromStr<Err: Display>>(&self, name: &str, default: T) -> T {
        self.read(|settings| settings.parse_or(name, default))
    }

    /// Lends the [`Reader`] of the settings, for a type without a default or to [report](Reader::report) a mistake.
    pub fn read<T>(&self, read: impl FnOnce(&mut Reader) -> T) -> T {
        // `read` gets a reader of its own, so that it can call this `Env` too.
        let mut reader = self.settings.borrow().fork();
        let value = read(&mut reader);
        self.settings.borrow_mut().join(reader);
        value
    }

    /// Returns the HTTP provider at `{name}_URL`, for [`Builder::http`]. See [`http::Config::read`] for its settings.
    #[cfg(feature = "http")]
    #[must_use]
    pub fn provider(&self, name: &str) -> Provider {
        let transport = self.parts.transport.clone().unwrap_or_else(|| match HttpTransport::new() {
            Ok(transport) => Arc::new(transport),
            Err(_) => {
                self.report(&format!("{name}_URL"), "cannot be called, because the machine has no root certificates");
                Arc::new(NoTransport)
            }
        });
        self.read(|settings| http::Config::read(settings, name)).provider(transport)
    }

    /// Returns a transport for whole URLs, such as those of webhooks. Use it in the closure of a
    /// [`ClientCall`](crate::call::ClientCall), which never stores the URL. In tests, the provider `name` gets the requests.
    ///
    /// It connects only to public addresses, with `https`, so a customer's URL cannot reach your network or Lambda's own API. Any other
    /// request fails with [`NotSent`](http::TransportError::NotSent). The test kit refuses the same URLs, but looks up no names.
    /// Otherwise, it works like [`HttpTransport`], and follows no redirect.
    ///
    /// | Variable | Meaning |
    /// |---|---|
    /// | `{name}_ALLOW_HTTP` | `on` allows `http://`. |
    /// | `{name}_ALLOW_PRIVATE` | `on` allows every address, such as that of a server on your laptop. |
    #[cfg(feature = "http")]
    #[must_use]
    pub fn transport(&self, name: &str) -> Arc<dyn Transport> {
        let restrictions = self.read(|settings| http::Restrictions::read(settings, name));
        match &self.parts.named_transport {
            Some(fake) => restrictions.around(fake(name)),
            None => restrictions.connect().unwrap_or_else(|_| {
                self.report(name, "cannot be called, because the machine has no root certificates");
                Arc::new(NoTransport)
            }),
        }
    }

    /// Returns the outbox with the settings of [`outbox::Config`], for a function that you [`serve`](Self::serve) yourself.
    /// With `.outbox(env.outbox())`, a consumer that emits does not start without these settings. `EVENT_SOURCE` then
    /// defaults to the consumer's name.
    #[must_use]
    pub fn outbox(&self) -> Outbox {
        self.outbox_of(self.consumer_name.borrow().as_deref())
    }

    /// Lets this function go on after one [mistake](crate::telemetry), such as `"unchecked-read"`, in production and in tests.
    /// Call it before the rest of the wiring. The environment variable `ALLOW_MISTAKES` does the same for a list of names.
    pub fn allow_mistake(&self, name: &str) {
        match Mistake::problem_of(name) {
            Some(problem) => self.report("allow_mistake", problem),
            None => self.parts.database.reporter.allow(name),
        }
    }

    /// An unknown name does not stop the function, because it can be that of a later release which was rolled back.
    fn allow_mistakes_of_setting(&self) {
        let Some(list) = self.optional(ALLOW_MISTAKES) else { return };
        self.parts.database.reporter.allow(&list);
        if let Some(problem) = Mistake::problem_of(&list) {
            tracing::warn!("{ALLOW_MISTAKES} {problem}");
        }
    }

    /// Returns the database, which has the tables and the clock.
    #[must_use]
    pub fn database(&self) -> Database {
        self.parts.database.clone()
    }

    /// Returns the configuration for your own SDK clients, as in `aws_sdk_s3::Client::new(env.aws())`.
    ///
    /// A handler or closure that uses such a client to write to DynamoDB, or to send to SQS, SNS or EventBridge, is blocked.
    #[must_use]
    pub fn aws(&self) -> &SdkConfig {
        &self.parts.aws
    }

    /// Returns the outbox, whose events have `default_source` unless `EVENT_SOURCE` is set.
    pub(super) fn outbox_of(&self, default_source: Option<&str>) -> Outbox {
        let config = self.read(|settings| outbox::Config::read_with_source(settings, default_source));
        if let Err(error) = config.check_format() {
            self.report("OUTBOX_FORMAT", error.problem());
        }
        #[cfg(feature = "relay")]
        return config.outbox_with_publisher(self.database(), || self.publisher());
        #[cfg(not(feature = "relay"))]
        {
            if config.publish_directly {
                tracing::warn!(
                    "PUBLISH_DIRECTLY is on, but needs the feature relay of oncebox; the relay publishes the events"
                );
            }
            config.new_outbox(self.database())
        }
    }

    pub(super) fn on_failed_request(&self) -> Option<OnFailedRequest> {
        self.parts.on_failed_request.clone()
    }

    /// Returns the outbox of an API, which needs an inbox.
    pub(super) fn outbox_of_api(&self, name: &str) -> Outbox {
        if let Some(problem) = crate::inbox::name_problem(name) {
            self.report("the API's name", format_args!("{name:?} {problem}"));
        }
        self.read(|settings| settings.string("INBOX_TABLE"));
        self.outbox_of(Some(name))
    }

    #[cfg(feature = "relay")]
    fn publisher(&self) -> Arc<dyn Publisher> {
        let publisher = || self.parts.publisher.clone().unwrap_or_else(|| crate::aws::publisher(self.aws()));
        Arc::clone(self.publisher.get_or_init(publisher))
    }

    pub(super) fn optional(&self, name: &str) -> Option<String> {
        self.read(|settings| settings.optional(name))
    }

    pub(super) fn report(&self, name: &str, problem: impl Display) {
        self.mistakes().report(name, problem);
    }

    pub(super) fn mistakes(&self) -> RefMut<'_, Reader> {
        self.settings.borrow_mut()
    }
}

/// The placeholder of a transport that could not be created.
#[cfg(feature = "http")]
#[derive(Debug)]
struct NoTransport;

#[cfg(feature = "http")]
impl Transport for NoTransport {
    fn send(
        &self,
        _: reqwest::Request,
        _: usize,
    ) -> futures::future::BoxFuture<'_, Result<http::Response, http::TransportError>> {
        Box::pin(async { Err(http::TransportError::NotSent("the machine has no root certificates".into())) })
    }
}
