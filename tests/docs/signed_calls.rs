//! What docs/how-to/http-calls.md says about a signature that contains a time.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::Timestamp;
use oncebox::call::{CallError, ClientCall};
use oncebox::prelude::*;
use oncebox_testing::{Given, Run, Subscription, System};

use crate::orders::OrderPlaced;

const HOUR: Duration = Duration::from_secs(3600);
const KEY_LIFETIME: Duration = Duration::from_secs(24 * 3600);
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(300);

/// The endpoints of two accounts, of which that of `down` begins with an outage.
#[derive(Default)]
struct Endpoints {
    has_recovered: bool,
    requests: usize,
    expired: usize,
    accepted: usize,
}

type Shared = Arc<Mutex<Endpoints>>;

impl Endpoints {
    fn answer(&mut self, account: &str, signed_at: Timestamp, now: Timestamp) -> u16 {
        self.requests += 1;
        if account == "down" && !self.has_recovered {
            503
        } else if now > signed_at + SIGNATURE_LIFETIME {
            self.expired += 1;
            401
        } else {
            self.accepted += 1;
            200
        }
    }
}

fn system() -> System {
    Given::new().setting("HOOK_URL", "https://hook.test").system().seeds([0])
}

fn signing_in_the_closure(endpoints: &Shared, provider_name: fn(&str) -> &str) -> System {
    let endpoints = endpoints.clone();
    let wire = move |env: &'static Env| {
        let clock = env.database();
        env.consumer("hooks", endpoints.clone())
            .on(move |order: Message<OrderPlaced>, endpoints: Shared| {
                let clock = clock.clone();
                let send = move |account: String, _key| async move {
                    let signed_at = clock.now();
                    // The breaker's pause is a multiple of this time.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    match endpoints.lock().unwrap().answer(&account, signed_at, clock.now()) {
                        200 => Ok(()),
                        status => Err(CallError::unknown(format!("status {status}"))),
                    }
                };
                let name = provider_name(&order.account_id);
                let call = ClientCall::idempotent(name, KEY_LIFETIME, order.account_id.clone(), send);
                async { Ok(call) }
            })
    };
    system().function(wire, Subscription::all())
}

fn order(run: &mut Run, account: &str) {
    run.publish(&OrderPlaced { order_id: "o-1".into(), account_id: account.into(), amount_cents: 1 });
}

fn order_during_an_outage(run: &mut Run, endpoints: &Shared) {
    order(run, "down");
    run.wait(HOUR);
    assert!(endpoints.lock().unwrap().requests > 1);
    endpoints.lock().unwrap().has_recovered = true;
    run.settle();
}

#[test]
fn the_signature_of_an_http_call_expires_during_an_outage() {
    async fn sign(order: Message<OrderPlaced>) -> Result<HttpCall, HandlerError> {
        let request = Request::post("/").header("webhook-timestamp", order.now().to_string());
        Ok(HttpCall::idempotent(request, KEY_LIFETIME))
    }
    let wire = |env: &'static Env| env.consumer("hooks", ()).http(env.provider("HOOK")).on(sign);
    system().function(wire, Subscription::all()).run(|run| {
        let endpoints = Shared::default();
        let (receiver, clock) = (endpoints.clone(), run.kit().database());
        run.provider("HOOK").always(move |request| {
            let signed_at = request.headers()["webhook-timestamp"].to_str().unwrap().parse().unwrap();
            Response::new(receiver.lock().unwrap().answer("down", signed_at, clock.now()), "")
        });
        order_during_an_outage(run, &endpoints);

        assert!(!run.quarantined().is_empty());
        assert!(matches!(*endpoints.lock().unwrap(), Endpoints { accepted: 0, expired: 1.., .. }));
    });
}

#[test]
fn a_client_call_signs_again_after_an_outage() {
    let endpoints = Shared::default();
    signing_in_the_closure(&endpoints, |account| account).run(|run| {
        order_during_an_outage(run, &endpoints);
        assert!(matches!(*endpoints.lock().unwrap(), Endpoints { accepted: 1, expired: 0, .. }));
    });
}

#[test]
fn an_endpoint_that_is_down_delays_only_the_calls_with_its_provider_name() {
    let accepted_at_once = |provider_name: fn(&str) -> &str| {
        let (endpoints, mut accepted) = (Shared::default(), 0);
        signing_in_the_closure(&endpoints, provider_name).run(|run| {
            (0..10).for_each(|_| order(run, "down"));
            run.wait(Duration::ZERO);
            order(run, "up");
            run.wait(Duration::ZERO);
            accepted = endpoints.lock().unwrap().accepted;
            endpoints.lock().unwrap().has_recovered = true;
        });
        assert_eq!(endpoints.lock().unwrap().accepted, 11);
        accepted
    };
    assert_eq!((accepted_at_once(|account| account), accepted_at_once(|_| "hooks")), (1, 0));
}
