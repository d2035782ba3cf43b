use oncebox::prelude::*;

use crate::orders::OrderPlaced;

use oncebox::call::{CallError, ClientCall};
use oncebox::http::{Method, Transport, TransportError};
use std::{sync::Arc, time::Duration};

type Slack = (Arc<dyn Transport>, String);

async fn announce(order: Message<OrderPlaced>, (transport, url): Slack) -> Result<ClientCall, HandlerError> {
    let message = serde_json::json!({ "text": format!("New order {}", order.order_id) });
    let mut request = reqwest::Request::new(Method::POST, url.parse()?);
    request.headers_mut().insert("content-type", "application/json".parse()?);
    *request.body_mut() = Some(message.to_string().into());

    Ok(ClientCall::not_idempotent("slack", OnUnknown::Quarantine, || async move {
        let response = match transport.send(request, 1024).await {
            Err(TransportError::NotSent(cause)) => return Err(CallError::not_executed(cause.to_string())),
            result => result?,
        };
        let seconds = response.header("retry-after").and_then(|text| text.parse().ok()).unwrap_or(60);
        match response.status() {
            200..300 => Ok(()),
            429 => Err(CallError::not_executed("status 429").retry_after(Duration::from_secs(seconds))),
            status @ (400 | 403 | 404 | 410) => Err(CallError::rejected(format!("status {status}"))),
            status => Err(CallError::unknown(format!("status {status}"))),
        }
    }))
}

pub fn announcements(env: &Env) -> impl Function {
    let slack: Slack = (env.transport("SLACK"), env.setting("SLACK_WEBHOOK"));
    env.consumer("announcements", slack).on(announce)
}

mod tests {
    use oncebox::quarantine::Reason;
    use oncebox_testing::{Given, ProviderResult, Run, Subscription, System};
    use oncebox_tests::Capture;
    use serde_json::json;

    use super::*;

    const URL: &str = "https://hooks.test/services/T1/s3cret?a=b";

    fn system(given: Given, url: &str) -> System {
        given
            .strict()
            .setting("SLACK_WEBHOOK", url)
            .system()
            .function(announcements, Subscription::all())
    }

    fn place(run: &mut Run, order_id: &str) {
        run.publish(&OrderPlaced { order_id: order_id.into(), account_id: "a-1".into(), amount_cents: 1 });
    }

    #[test]
    fn the_whole_url_gets_one_message_for_each_order_and_is_neither_stored_nor_logged() {
        let status = |status| ProviderResult::from(Response::new(status, ""));
        for (first, reason) in [
            (status(200), None),
            (status(429), None),
            (ProviderResult::NotSent, None),
            (status(500), Some(Reason::Unknown)),
            (ProviderResult::ResponseLost, Some(Reason::Unknown)),
        ] {
            system(Given::new(), URL).seeds([0, 1]).run(|run| {
                let (log, _guard) = Capture::start("debug");
                let slack = run.provider("SLACK");
                slack.on_send(first.clone());
                for order_id in ["o-1", "o-2"] {
                    place(run, order_id);
                    run.settle();
                }

                assert_eq!(run.quarantined().first().map(|message| message.reason), reason);
                let posted = Vec::from_iter(slack.carried_out().into_iter().map(|request| request.body));
                let all = ["o-1", "o-2"].map(|id| json!({ "text": format!("New order {id}") }));
                assert_eq!(posted, all[usize::from(first == status(500))..]);
                assert!(slack.requests().iter().all(|request| request.url().as_str() == URL));
                let rows =
                    ["inbox", "pending-calls", "quarantine"].map(|table| run.kit().memory().stream(table));
                assert!(!format!("{rows:?}{}", log.text()).contains("s3cret"));
            });
        }
    }

    #[test]
    fn a_webhook_that_was_removed_quarantines_the_event() {
        system(Given::new(), URL).run(|run| {
            run.provider("SLACK").always(|_| Response::new(404, ""));
            place(run, "o-1");
            run.settle();
            assert_eq!(run.quarantined()[0].reason, Reason::Permanent);
        });
    }

    #[test]
    fn a_retry_waits_as_long_as_slack_asks() {
        system(Given::new(), URL).seeds([0]).run(|run| {
            let slack = run.provider("SLACK");
            slack.always(|_| Response::new(429, "").with_header("Retry-After", "1200"));
            place(run, "o-1");
            run.wait(Duration::from_secs(1));
            let refused = slack.always(|_| Response::new(200, "")).requests().len();
            run.wait(Duration::from_secs(1190));
            assert_eq!(slack.requests().len(), refused);
            run.settle();
            assert_eq!(slack.carried_out().len(), 1);
        });
    }

    #[test]
    fn the_kit_refuses_a_private_or_unencrypted_url_until_a_setting_allows_it() {
        for (url, setting) in [
            ("https://0x7f.1/s3cret", "SLACK_ALLOW_PRIVATE"),
            ("https://[::ffff:10.0.0.1]/s3cret", "SLACK_ALLOW_PRIVATE"),
            ("https://localhost/s3cret", "SLACK_ALLOW_PRIVATE"),
            ("http://hooks.test/s3cret", "SLACK_ALLOW_HTTP"),
        ] {
            system(Given::new(), url).seeds([0]).run(|run| {
                place(run, "o-1");
                run.settle();
                let detail = run.quarantined().remove(0).detail;
                assert!(detail.contains(setting) && !detail.contains("s3cret"), "{detail}");
                assert!(run.provider("SLACK").requests().is_empty());
            });
            system(Given::new().setting(setting, "on"), url).seeds([0]).run(|run| {
                place(run, "o-1");
                run.settle();
                assert_eq!(run.provider("SLACK").carried_out().len(), 1);
            });
        }
    }
}
