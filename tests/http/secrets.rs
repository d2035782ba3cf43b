//! A provider's secret is sent, but neither stored nor logged.

use std::sync::{Arc, Mutex};

use oncebox::consumer::Consumer;
use oncebox::http::HeaderMap;
use oncebox::prelude::*;
use oncebox_testing::{Given, ProviderResult, Scenario};
use oncebox_tests::{Capture, Paid};

use crate::consumer::{KEY_LIFETIME, SECRET};
use crate::results::{paid, pending_calls};

/// The request that the deployed handler builds.
type Deployed = Arc<Mutex<Request>>;

/// The provider adds its secret to the header `x-api-key` and to the parameter `api_key`.
fn given(given: Given, request: Request) -> (Scenario<Consumer>, Deployed) {
    let deployed = Deployed::new(request.into());
    let handler = async |_: Message<Paid>, deployed: Deployed| {
        Ok::<_, HandlerError>(HttpCall::idempotent(deployed.lock().unwrap().clone(), KEY_LIFETIME))
    };
    let scenario = given.setting("MAIL_URL", "https://mail.test").function(|env| {
        let header = async || Ok(HeaderMap::from_iter([("x-api-key".parse()?, SECRET.parse()?)]));
        let provider =
            env.provider("MAIL").credentials(header).secret_query("api_key", async || Ok(format!("{SECRET}&+")));
        env.consumer("mail", Arc::clone(&deployed)).http(provider).on(handler)
    });
    (scenario, deployed)
}

fn all_rows(scenario: &Scenario<Consumer>) -> String {
    let memory = scenario.kit().memory();
    format!("{:?}", ["pending-calls", "quarantine", "inbox"].map(|table| memory.items(table)))
}

fn queries(scenario: &Scenario<Consumer>) -> Vec<String> {
    let requests = scenario.kit().provider("MAIL").requests();
    requests.iter().map(|request| request.url().query().unwrap().to_owned()).collect()
}

#[test]
fn a_secret_in_a_request_stops_the_call_until_the_provider_adds_it() {
    let post = || Request::post("/mails");
    for (request, mistake) in [
        (post().header("x-api-key", SECRET), "secret-in-header"),
        (post().header("DD-API-KEY", SECRET), "secret-in-header"),
        (post().query(&[("api_key", SECRET)]).unwrap(), "secret-in-query"),
        (post().form(&[("to", "555"), ("api_secret", SECRET)]).unwrap(), "secret-in-query"),
        (Request::post("/mails?n=1&access_token=s3cret"), "secret-in-query"),
    ] {
        let (log, _guard) = Capture::start("trace");
        let (scenario, deployed) = given(Given::new(), request);
        let scenario = scenario.when(&paid()).then_transient(mistake);
        assert_eq!(
            (scenario.kit().mistakes(), queries(&scenario).len(), pending_calls(&scenario)),
            (vec![mistake], 0, 0)
        );

        *deployed.lock().unwrap() = post();
        scenario.kit().provider("MAIL").on_send(ProviderResult::ResponseLost).on_send(Response::new(400, SECRET));
        let scenario = scenario.retried().then_transient("lost").retried().then_verdicts(["permanent"]);
        assert_eq!((scenario.quarantined().len(), pending_calls(&scenario)), (1, 1));
        assert!(!all_rows(&scenario).contains(SECRET) && !log.text().contains(SECRET), "{}", log.text());

        let scenario = scenario.republished().then_applied();
        assert_eq!(queries(&scenario), ["api_key=s3cret%26%2B"; 3]);
        assert_eq!(scenario.kit().provider("MAIL").requests()[2].headers()["x-api-key"], SECRET);
    }
}

#[test]
fn a_token_of_a_page_and_a_key_for_idempotency_are_no_secrets() {
    let request = Request::post("/mails?page_token=a%20b&password_changed_at=1").header("X-Idempotency-Key", "k");
    let scenario = given(Given::new().strict(), request).0.when(&paid()).then_applied();
    assert_eq!(queries(&scenario), ["page_token=a%20b&password_changed_at=1&api_key=s3cret%26%2B"]);
}

#[test]
fn a_pending_call_continues_although_its_handler_now_has_a_secret() {
    let (scenario, deployed) = given(Given::new(), Request::post("/mails"));
    scenario.kit().provider("MAIL").on_send(Response::new(503, ""));
    let scenario = scenario.when(&paid()).then_transient("503");

    *deployed.lock().unwrap() = Request::post("/mails").header("x-auth-token", SECRET);
    let scenario = scenario.retried().then_applied();
    assert!(!scenario.kit().provider("MAIL").requests()[1].headers().contains_key("x-auth-token"));
}

#[test]
fn the_providers_secret_replaces_the_one_that_a_pending_call_has_stored() {
    let allowed = Given::new().setting("ALLOW_MISTAKES", "secret-in-query");
    let (scenario, deployed) = given(allowed, Request::post("/mails?api_key=revoked&n=1"));
    scenario.kit().provider("MAIL").on_send(Response::new(503, ""));
    let scenario = scenario.when(&paid()).then_transient("503");
    assert!(all_rows(&scenario).contains("revoked"));

    *deployed.lock().unwrap() = Request::post("/mails?n=1");
    assert_eq!(queries(&scenario.retried().then_applied()), ["n=1&api_key=s3cret%26%2B"; 2]);
}

#[test]
fn a_flag_and_the_token_of_another_page_are_no_secrets() {
    let request = Request::post("/mails?reset_password=true&$skiptoken=a&prev_token=b");
    let request = request
        .form(&[
            ("card[token]", "tok_1"),
            ("metadata[token]", "a"),
            ("metadata[api_key]", "b"),
            ("reset_password", "true"),
        ])
        .unwrap();
    given(Given::new().strict(), request).0.when(&paid()).then_applied();
}

#[test]
fn a_name_that_is_not_secret_is_sent_and_no_other() {
    let form = || Request::post("/intents").form(&[("confirmation_token", "ct-1")]).unwrap();
    let others = || form().header("X-Api-Key", "public").query(&[("access_token", "public")]).unwrap();
    for (request, mistakes) in [
        (form(), &["secret-in-query"][..]),
        (others().not_secret("confirmation_token"), &["secret-in-header", "secret-in-query"]),
        (others().not_secret("confirmation_token").not_secret("X-Api-Key").not_secret("access_token"), &[]),
    ] {
        let (log, _guard) = Capture::start("warn");
        let scenario = given(Given::new(), request).0;
        scenario.kit().provider("MAIL").always(|_| ProviderResult::ResponseLost);
        let scenario = scenario.when(&paid()).retried();
        assert_eq!(
            (&scenario.kit().mistakes()[..], queries(&scenario).len()),
            (mistakes, if mistakes.is_empty() { 2 } else { 0 })
        );
        assert_eq!(
            (log.text().contains("not_secret"), log.text().contains("another request")),
            (!mistakes.is_empty(), false)
        );
    }
}

#[test]
fn the_error_of_a_nested_value_in_a_form_shows_a_spelling_that_works() {
    let error = Request::post("/plans").form(&serde_json::json!({"metadata": {"plan": "pro"}})).unwrap_err();
    assert!(error.to_string().contains(r#"("metadata[plan]", "pro")"#), "{error}");
    assert!(Request::post("/plans").form(&[("metadata[plan]", "pro")]).is_ok());
}
