//! If people share a caller, a stored response belongs to the credentials of its request.

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::map_request;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::post;
use oncebox::prelude::*;
use oncebox_testing::HttpRequest;
use oncebox_tests::Capture;
use serde_json::json;

use crate::shop::{Api, assert_replay, last, order, place, routes, then_problem, with_routes};

/// A header, and its values for Ann and for Bob.
const LOGINS: [(&str, &str, &str); 7] = [
    ("authorization", "Bearer ann-S3CRET", "Bearer bob-S3CRET"),
    ("authorization", "AWS4-HMAC-SHA256 ann-S3CRET", "AWS4-HMAC-SHA256 bob-S3CRET"),
    ("cookie", "theme=dark; sid=ann-S3CRET", "theme=dark; sid=bob-S3CRET"),
    ("x-api-key", "ann-S3CRET", "bob-S3CRET"),
    ("x-session-token", "ann-S3CRET", "bob-S3CRET"),
    ("x-session-id", "ann-S3CRET", "bob-S3CRET"),
    BASIC,
];
const BASIC: (&str, &str, &str) = ("authorization", "Basic ann-S3CRET", "Basic bob-S3CRET");

fn placed(routes: Router<Table>, request: HttpRequest) -> (Api, oncebox::http::Response) {
    last(with_routes(routes).when_requested(request).then_status(202))
}

#[track_caller]
fn then_withheld(api: Api) -> Api {
    let api = then_problem(api, 409, "other-credentials").then_nothing_written();
    assert!(api.body()["detail"].as_str().unwrap().contains("may have been carried out"));
    api.then_returned(|response| assert_eq!(response.header("retry-after"), None))
}

#[test]
fn another_user_and_a_request_without_a_login_get_no_stored_response() {
    let (log, _guard) = Capture::start("trace");
    for (name, ann, bob) in LOGINS {
        let (api, _) = placed(routes(), order("k").header(name, ann));
        let api = then_withheld(api.when_requested(order("k").header(name, bob)));
        let api = then_withheld(api.when_requested(order("k")));
        assert!(!format!("{:?}", api.kit().memory().items("inbox")).contains("S3CRET"));

        let (api, _) = placed(routes(), order("k"));
        then_withheld(api.when_requested(order("k").header(name, bob)));
    }
    let log = log.text();
    assert!(log.contains("producer.md#your-own-login") && !log.contains("S3CRET"), "{log}");
}

#[test]
fn a_login_can_refuse_with_any_status_in_any_place() {
    fn check(headers: &HeaderMap, refusal: u16) -> Option<Response> {
        let is_ann = headers.values().any(|value| value.to_str().unwrap().contains("ann-"));
        (!is_ann).then(|| match refusal {
            303 => Redirect::to("/login").into_response(),
            status => StatusCode::from_u16(status).unwrap().into_response(),
        })
    }
    for refusal in [303, 400, 404] {
        let layer = map_request(move |mut request: Request| async move {
            let refusal = check(request.headers(), refusal);
            request.headers_mut().remove("authorization");
            refusal.map_or(Ok(request), Err)
        });
        let in_route = move |commit, headers: HeaderMap, orders, new| async move {
            match check(&headers, refusal) {
                Some(refusal) => refusal,
                None => place(commit, orders, new).await,
            }
        };
        for routes in [routes().layer(layer), Router::new().route("/orders", post(in_route))] {
            for (name, ann, bob) in LOGINS {
                let (mut api, first) = placed(routes.clone(), order("k").header(name, ann));
                for request in [order("k").header(name, bob), order("k")] {
                    api = api.when_requested(request).then_nothing_written().then_returned(|response| {
                        assert!([refusal, 409].contains(&response.status()) && response.body() != first.body());
                    });
                }
            }
        }
    }
}

#[test]
fn a_retry_with_the_same_credentials_is_replayed_behind_every_gateway() {
    for (name, ann, _) in LOGINS.into_iter().filter(|login| *login != BASIC) {
        let attempt = |number: &str| {
            let changing = ["x-csrf-token", "x-xsrf-token", "x-hub-signature-256", "x-request-id", "traceparent"];
            changing.iter().fold(order("k").header(name, ann), |request, name| request.header(name, number))
        };
        let (api, first) = placed(routes(), attempt("1"));
        api.when_requested(attempt("2").rest_api()).then_returned(|again| assert_replay(again, &first));
    }

    let (api, first) = placed(routes(), order("k").header("cookie", "sid=ann; XSRF-TOKEN=1; theme=dark"));
    let mut reordered = json!(order("k"));
    reordered["cookies"] = json!(["theme=dark", "XSRF-TOKEN=2", "sid=ann"]);
    api.when_invoked(reordered)
        .then_returned(|again| assert_eq!(again.as_ref().unwrap()["body"].as_str().unwrap().as_bytes(), first.body()));
}

#[test]
fn a_retry_is_replayed_although_tools_analytics_and_proxies_have_changed_their_values() {
    let headers = ["postman-token", "x-aws-waf-token", "x-amzn-lambda-proxy-auth"].map(|name| (name, ""));
    let cookies = ["_ga=", "_ga_AB12=", "__cf_bm=", "AWSALB=", "AWSALBCORS="].map(|start| ("cookie", start));
    for (name, start) in headers.into_iter().chain(cookies) {
        let plain = |user| order("k").header("x-session-id", user);
        let attempt = |user, number| plain(user).header(name, format!("{start}{number}"));
        for (one, other) in [
            (attempt("ann", 1), attempt("ann", 2)),
            (plain("ann"), attempt("ann", 2)),
            (attempt("ann", 1), plain("ann")),
        ] {
            let (api, first) = placed(routes(), one);
            let api = api.when_requested(other).then_returned(|again| assert_replay(again, &first));
            then_withheld(api.when_requested(attempt("bob", 1)));
        }
    }
}

#[test]
fn any_other_cookie_counts_until_the_route_names_one_caller_for_all_guests() {
    let (log, _guard) = Capture::start("warn");
    let guests = async |commit: Commit, orders, new| place(commit.caller("guest"), orders, new).await;
    for name in ["cart", "_gallery_session", "AWSELBAuthSessionCookie-0", "postman-token"] {
        let [one, other] = [1, 2].map(|number| order("k").header("cookie", format!("_ga=1; {name}={number}")));
        then_withheld(placed(routes(), one.clone()).0.when_requested(other.clone()));

        let (api, first) = placed(Router::new().fallback(guests), one);
        api.when_requested(other).then_returned(|again| assert_replay(again, &first));
    }
    assert!(log.text().contains("one caller for all guests"), "{}", log.text());
}

#[test]
fn a_role_with_a_new_session_is_replayed_unless_it_acts_for_another_user() {
    let signed = |session: u8, user: &str| {
        order("k")
            .iam(&format!("arn:aws:sts::1:assumed-role/web/{session}"))
            .header("authorization", format!("AWS4-HMAC-SHA256 Credential={session}"))
            .header("x-amz-security-token", session.to_string())
            .header("x-user-token", user)
    };
    let (api, first) = placed(routes(), signed(1, "ann"));
    let api = api.when_requested(signed(2, "ann")).then_returned(|again| assert_replay(again, &first));
    then_withheld(api.when_requested(signed(1, "bob")));
}

#[test]
fn a_retry_with_basic_or_a_refreshed_token_commits_nothing_and_is_replayed_for_a_named_caller() {
    let naming = map_request(async |mut request: Request| {
        Caller::set(request.extensions_mut(), "ann");
        request
    });
    for values in [[BASIC.1, BASIC.1], ["Bearer first", "Bearer refreshed"]] {
        let [one, other] = values.map(|value| order("k").header("authorization", value));
        then_withheld(placed(routes(), one.clone()).0.when_requested(other.clone()));

        let (api, first) = placed(routes().layer(naming.clone()), one.clone());
        api.when_requested(other.clone()).then_returned(|again| assert_replay(again, &first));
        let (api, first) = placed(routes(), one.user("ann"));
        api.when_requested(other.user("ann")).then_returned(|again| assert_replay(again, &first));
    }
}

#[test]
fn the_row_does_not_depend_on_the_password_of_basic() {
    let row =
        |value| placed(routes(), order("k").header("authorization", value)).0.kit().memory().items("inbox").remove(0);
    let (one, other) = (row(BASIC.1), row(BASIC.2));
    for name in ["content_hash", "oncebox_request_hash", "oncebox_credentials"] {
        assert_eq!(one[name], other[name]);
    }
}

#[test]
fn an_own_identity_or_answer_does_not_lift_the_rule() {
    let own = async |commit: Commit, orders, new| {
        place(commit.identified_by("an order").on_error(|_| StatusCode::IM_A_TEAPOT), orders, new).await
    };
    let (api, _) = placed(Router::new().fallback(own), order("k").header("x-api-key", "ann"));
    then_withheld(api.when_requested(order("k").header("x-api-key", "bob")));

    let in_query = |user| HttpRequest::post(format!("/?api_key={user}"), json!({ "quantity": 2 })).key("k");
    let (api, _) = placed(Router::new().fallback(own), in_query("ann"));
    then_withheld(api.when_requested(in_query("ann")).then_status(202).when_requested(in_query("bob")));
}

#[test]
fn a_front_end_with_one_iam_user_gets_no_response_of_another_person() {
    let acting_for = |user| order("k").iam("arn:aws:iam::1:user/front-end").header("x-session-token", user);
    let (api, first) = placed(routes(), acting_for("ann"));
    let api = api.when_requested(acting_for("ann")).then_returned(|again| assert_replay(again, &first));
    then_withheld(api.when_requested(acting_for("bob")));
}

#[test]
fn an_authorizer_that_calls_everybody_user_gives_nobody_the_response_of_another_person() {
    for (principal, status_of_other_token) in [("user", 409), ("ann", 202)] {
        let request = |token| {
            let mut event = json!(order("k").header("authorization", token));
            event["requestContext"]["authorizer"] = json!({"lambda": {"principalId": principal}});
            event
        };
        let mut api = with_routes(routes()).when_invoked(request("first"));
        for (token, status) in [("first", 202), ("second", status_of_other_token)] {
            api = api.when_invoked(request(token));
            api = api.then_returned(|response| assert_eq!(response.as_ref().unwrap()["statusCode"], status));
        }
    }
}
