use oncebox::http::Response;
use oncebox_testing::{ProviderResult, Run};
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// No test needs as many, unless its calls never end.
const MOST_REQUESTS: usize = 200;

#[derive(Clone, Copy, Debug)]
pub enum Failure {
    /// The index does nothing, and responds with this status.
    Status(u16),
    /// The index carries out the request, but its response is lost.
    ResponseLost,
}

/// A provider that stores documents by their names, and knows no versions.
#[derive(Clone, Default)]
pub struct SearchIndex {
    documents: Arc<Mutex<BTreeMap<String, Value>>>,
    failures: Arc<Mutex<VecDeque<Option<Failure>>>>,
}

impl SearchIndex {
    pub fn start(run: &Run) -> Self {
        let index = Self::default();
        let (server, requests) = (index.clone(), AtomicUsize::new(0));
        run.provider("SEARCH").always(move |request| {
            let earlier = requests.fetch_add(1, Ordering::Relaxed);
            assert!(earlier < MOST_REQUESTS, "the calls do not end");
            let sku = request.url().path().strip_prefix("/products/").unwrap();
            let body = || serde_json::from_slice(request.body()?.as_bytes()?).ok();
            server.receive(sku, (request.method() == "PUT").then(|| body().unwrap()))
        });
        index
    }

    /// Fails two requests, because the kit delivers every message twice.
    pub fn fail(&self, failure: Failure) {
        self.failures.lock().unwrap().extend([Some(failure); 2]);
    }

    /// Fails the first request, the third, and so on.
    pub fn fail_every_second_request(&self) {
        let failures = [Some(Failure::Status(503)), None].repeat(MOST_REQUESTS);
        *self.failures.lock().unwrap() = failures.into();
    }

    pub fn documents(&self) -> BTreeMap<String, Value> {
        self.documents.lock().unwrap().clone()
    }

    /// Stores or deletes a document.
    pub fn receive(&self, sku: &str, document: Option<Value>) -> ProviderResult {
        let failure = self.failures.lock().unwrap().pop_front().flatten();
        if let Some(Failure::Status(status)) = failure {
            return Response::new(status, "").into();
        }
        let mut documents = self.documents.lock().unwrap();
        let status = match document {
            Some(document) => documents.insert(sku.into(), document).map_or(201, |_| 204),
            None => documents.remove(sku).map_or(404, |_| 204),
        };
        match failure {
            Some(_) => ProviderResult::ResponseLost,
            None => Response::new(status, "").into(),
        }
    }
}
