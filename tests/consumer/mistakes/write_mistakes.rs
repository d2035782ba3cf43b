//! Writes that would lose or change data are stopped, and their remedies are not.

use std::collections::BTreeMap;

use aws_sdk_dynamodb::types::{AttributeValue, Update};
use axum::Router;
use axum::extract::State;
use axum::routing::post;
use oncebox::Commit;
use oncebox::call::{ClientCall, OnUnknown};
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::{Item, Table, Write};
use oncebox::effect::{Change, Effects, OnConditionFailed, Reads, Upsert};
use oncebox::event::Message;
use oncebox::inbox::IdempotentRequest;
use oncebox::outbox::{Outbox, Transaction};
use oncebox_testing::{Given, HttpRequest, MemoryStore, item, number, text};
use oncebox_tests::sdk_put;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, paid, payment};

const NONE: [&str; 0] = [];

#[derive(Clone, Serialize, Deserialize)]
struct Account {
    id: String,
    paid: u32,
}

/// Its reads are unchecked, so that only the writes have mistakes.
fn accounts() -> Table {
    Table::new("accounts", ["id"]).unchecked()
}

fn key() -> Item {
    item([("id", text("a"))])
}

/// The account `a` with one more attribute.
fn with(name: &str, value: AttributeValue) -> Given {
    given().item("accounts", item([("id", text("a")), ("paid", number(0)), (name, value)]))
}

async fn read<T: serde::de::DeserializeOwned>(reads: &Reads) -> Result<T, HandlerError> {
    Ok(reads.get_item(&accounts(), "a").await?.unwrap())
}

/// Returns what a consumer reports for one event, which is then retried without a write.
fn of_effects<F: Future<Output = Result<Effects, HandlerError>> + Send + 'static>(
    given: Given,
    handler: impl Fn(Reads) -> F + Send + Sync + 'static,
) -> Vec<&'static str> {
    let handle = move |_: Message<Payment>, reads: Reads| handler(reads);
    let scenario = given.consumer(|kit| builder(kit).on(handle).build()).when(payment("a", Pay));
    let mistakes = scenario.kit().mistakes();
    if !mistakes.is_empty() {
        scenario.then_retried([0]).then_nothing_written();
    }
    mistakes
}

/// Reads the account, and puts only its key with the SDK.
async fn tombstone(reads: Reads) -> Result<Effects, HandlerError> {
    Ok(Effects::new().write(sdk_put("accounts", &json!({"id": read::<Account>(&reads).await?.id}))))
}

/// Reads the account as a `Value`, and puts it with the SDK.
async fn put_with_sdk(reads: Reads) -> Result<Effects, HandlerError> {
    Ok(Effects::new().write(sdk_put("accounts", &read::<Value>(&reads).await?)))
}

/// Returns what is reported for a write, which must be the same in a consumer and in a producer.
fn of_write<F: Future<Output = Result<Write, HandlerError>> + Send + 'static>(
    given: impl Fn() -> Given,
    decide: impl Fn(Reads) -> F + Copy + Send + Sync + 'static,
) -> Vec<&'static str> {
    let of_consumer = of_effects(given(), move |reads| async move {
        Ok(Effects::new().apply_or(decide(reads).await?, OnConditionFailed::Stale))
    });
    let decide = async |reads| Ok::<_, oncebox::Error>((Transaction::new().apply(decide(reads).await?), ()));
    let producer = given().producer(|kit| kit.outbox()).when_called(async |outbox| outbox.run(decide).await);
    assert_eq!(producer.kit().mistakes(), of_consumer);
    of_consumer
}

#[test]
fn a_put_of_another_type_that_only_adds_an_attribute_to_a_map_is_stopped() {
    #[derive(Serialize, Deserialize)]
    struct Votes {
        id: String,
        #[serde(flatten)]
        votes: BTreeMap<String, u32>,
    }
    async fn vote(reads: &Reads) -> Result<Votes, HandlerError> {
        let mut found: Votes = read(reads).await?;
        found.votes.insert("ann".to_owned(), 1);
        Ok(found)
    }
    let reported = ["unguarded-put"];
    assert_eq!(of_write(given, async |reads| Ok(accounts().put(vote(&reads).await?))), NONE);
    assert_eq!(of_write(given, async |reads| Ok(accounts().put(json!(vote(&reads).await?)))), reported);
    assert_eq!(
        of_write(given, async |reads| Ok(accounts().put(json!(vote(&reads).await?)).if_eq("paid", 0))),
        reported
    );
    let sdk = async |reads| Ok(Effects::new().write(sdk_put("accounts", &vote(&reads).await?)));
    assert_eq!(of_effects(given(), sdk), reported);
    assert_eq!(of_write(given, async |reads| vote(&reads).await.map(|_| accounts().item("a").set("ann", 1))), NONE);
}

#[test]
fn a_put_of_another_state_of_an_enum_is_not_stopped() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "state")]
    enum Order {
        Open { id: String, paid: u32 },
        Shipped { id: String, paid: u32, parcel: String },
    }
    let ship = async |reads| {
        let Order::Open { id, paid } = read(&reads).await? else { panic!("it is open") };
        Ok(accounts().put(Order::Shipped { id, paid, parcel: "p".to_owned() }))
    };
    assert_eq!(of_write(|| with("state", text("Open")), ship), NONE);
}

#[test]
fn a_round_trip_that_changes_a_type_is_stopped() {
    let set = || AttributeValue::Ss(vec!["x".to_owned()]);
    let changed = [
        set(),
        AttributeValue::Ns(vec!["1".to_owned()]),
        AttributeValue::B(vec![1, 2].into()),
        AttributeValue::L(vec![AttributeValue::M(item([("tags", set())]))]),
        number("123456789012345678901234567"),
        number("1.123456789012345678"),
        number("1800000000.123456789"),
    ];
    for value in changed {
        let given = || with("other", value.clone());
        let put = async |reads| Ok(accounts().put(read::<Value>(&reads).await?));
        assert_eq!(of_write(given, put), NONE);
        let set = async |reads| Ok(accounts().item("a").set("other", &read::<Value>(&reads).await?["other"]));
        for reported in [of_effects(given(), put_with_sdk), of_write(given, set)] {
            assert_eq!(reported, ["put-changes-type"], "{value:?}");
        }
        let update = async |reads| read::<Value>(&reads).await.map(|_| accounts().item("a").set("paid", 1));
        assert_eq!(of_write(given, update), NONE);
    }
    let as_text = async |reads| read::<Account>(&reads).await.map(|_| accounts().put(json!({"id": "a", "paid": "0"})));
    assert_eq!(of_write(given, as_text), ["unguarded-put"]);

    #[derive(Serialize, Deserialize)]
    struct Tagged {
        id: String,
        paid: u32,
        #[serde(with = "serde_dynamo::string_set")]
        other: Vec<String>,
    }
    assert_eq!(
        of_write(|| with("other", set()), async |reads| Ok(accounts().put(read::<Tagged>(&reads).await?))),
        NONE
    );
}

#[test]
fn rounding_is_not_stopped_for_the_noise_of_floats_or_for_a_field_that_is_a_float() {
    #[derive(Serialize, Deserialize)]
    struct Rated {
        id: String,
        paid: u32,
        rate: f64,
    }
    for sum in ["1003.3000000000000003", "300.00000000000004001", "-1000.7999999999999999"] {
        assert_eq!(of_effects(with("rate", number(sum)), put_with_sdk), NONE, "{sum}");
    }
    let put = async |reads| Ok(Effects::new().write(sdk_put("accounts", &read::<Rated>(&reads).await?)));
    assert_eq!(of_effects(with("rate", number("1.123456789012345678")), put), NONE);
}

#[test]
fn a_report_has_no_name_that_is_data() {
    let (logs, _guard) = oncebox_tests::Capture::start("warn");
    let given = || with("ann@example.com", AttributeValue::Ss(vec!["x".to_owned()]));
    assert_eq!(of_effects(given(), put_with_sdk), ["put-changes-type"]);
    assert_eq!(of_effects(given(), tombstone), ["put-erases-attribute"]);
    assert!(logs.text().contains("a set as a list") && !logs.text().contains("ann@"), "{}", logs.text());
}

#[test]
fn a_report_names_an_attribute_only_if_it_looks_like_a_field() {
    for (name, is_named) in [
        ("balance", true),
        ("GSI1PK", true),
        ("ann@example", false),
        ("Ann Smith", false),
        ("user-7", false),
        ("DE8937", false),
    ] {
        let (logs, _guard) = oncebox_tests::Capture::start("warn");
        let newest = move |_| async move { Ok(accounts().item("a").set(name, 5).if_lt(name, 5)) };
        assert_eq!(of_write(given, newest), ["compares-missing-attribute"]);
        assert_eq!(of_write(|| with(name, text("1")), newest), ["number-compared-as-text"]);
        let path = move |_| async move { Ok(accounts().item("a").set(&format!("{name}[1]"), 1)) };
        assert_eq!(of_write(given, path), ["path-taken-as-name"]);
        assert_eq!(of_effects(with(name, AttributeValue::B(vec![1].into())), put_with_sdk), ["put-changes-type"]);
        assert_eq!(of_late_upsert(name), ["upsert-attributes-differ"]);
        let losing = with(name, number(0)).consumer(|kit| {
            let memory = kit.memory().clone();
            let handle = move |_: Message<Payment>, reads: Reads| {
                let memory = memory.clone();
                async move {
                    read::<Value>(&reads).await?;
                    let count = memory.value::<Value>("accounts", "a").unwrap()[name].as_u64().unwrap();
                    memory.put_value("accounts", json!({"id": "a", "paid": 0, name: count + 1}));
                    tokio::time::sleep(std::time::Duration::from_millis(200)).await;
                    Ok::<_, HandlerError>(Effects::new().apply(accounts().item("a").set("paid", 1)))
                }
            };
            builder(kit).on(handle).build()
        });
        let losing = losing.when(payment("a", Pay)).wait(std::time::Duration::from_secs(600));
        assert_eq!(losing.retried().retried().kit().mistakes(), ["guard-keeps-failing"]);
        let logs = logs.text();
        assert_eq!((logs.contains(name), logs.contains("<redacted name>")), (is_named, !is_named), "{logs}");
    }
}

#[test]
fn a_report_names_the_attributes_that_a_put_erases() {
    for (addresses, end) in [(0, r#""tier" from an item of accounts"#), (9, "<redacted name>, and 3 more from")] {
        let (logs, _guard) = oncebox_tests::Capture::start("warn");
        let mut stored = json!({"id": "a", "paid": 0, "tier": "x", "coupon": "x"});
        (0..addresses).for_each(|number| stored[format!("ann@{number}.test")] = json!("x"));
        of_effects(given().put("accounts", &stored), tombstone);
        let logs = logs.text().replace('\\', "");
        assert!(logs.contains(r#"erases "coupon", "tier""#) && logs.contains(end) && !logs.contains("ann@"), "{logs}");
    }
}

#[test]
fn a_whole_put_of_a_struct_with_a_tag_is_stopped_unless_it_drops_the_attribute_on_purpose() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Tagged {
        id: String,
        paid: u32,
        #[serde(default, skip_serializing, rename = "obsolete")]
        _obsolete: String,
    }
    let stored = |name: &str| given().put("accounts", json!({"id": "a", "paid": 0, "type": "Tagged", name: "x"}));
    let put = async |reads| Ok(Effects::new().write(sdk_put("accounts", &read::<Tagged>(&reads).await?)));
    assert_eq!(of_effects(stored("index_key"), put), ["put-erases-attribute"]);
    assert_eq!(of_effects(stored("obsolete"), put), NONE);
    let replace =
        async |reads| read::<Tagged>(&reads).await.map(|_| accounts().put(json!({"id": "a", "type": "Closed"})));
    assert_eq!(of_write(|| stored("index_key"), replace), ["unguarded-put"]);
}

#[test]
fn a_put_of_the_sdk_is_stopped_if_it_erases_attributes_and_one_of_another_type_always() {
    assert_eq!(of_effects(with("event_date", text("x")), tombstone), ["put-erases-attribute"]);
    assert_eq!(of_effects(with("index_key", AttributeValue::Null(true)), tombstone), NONE);
    assert_eq!(of_effects(with("applied_by_payments_2027_01", number(1)), tombstone), NONE);
    let replace = async |reads| read::<Account>(&reads).await.map(|_| accounts().put(json!({"id": "a", "new": 1})));
    assert_eq!(of_write(given, replace), ["unguarded-put"]);
}

fn wide() -> Given {
    let attributes = (0..150).map(|name| (format!("n{name}"), number(0)));
    given().item("accounts", attributes.chain(key()).chain(item([("paid", number(0))])).collect())
}

#[test]
fn a_guard_that_does_not_fit_stops_its_write_or_covers_the_changes_if_that_is_allowed() {
    let count = async |_: Message<Payment>, reads: Reads| {
        let mut account: Value = read(&reads).await?;
        account["paid"] = json!(account["paid"].as_u64().unwrap() + 1);
        Ok::<_, HandlerError>(Effects::new().apply(accounts().put(account)))
    };
    let scenario = wide().setting("ALLOW_MISTAKES", "guard-dropped").consumer(|kit| builder(kit).on(count).build());
    scenario.when_batch((0..5).map(|_| payment("a", Pay))).then_item("accounts", ["a"], paid(5));

    let all = async |reads| read::<Value>(&reads).await.map(|_| accounts().item("a").set("paid", 1));
    assert_eq!(of_write(wide, all), ["guard-dropped"]);
    let few = async |reads| read::<Account>(&reads).await.map(|_| accounts().item("a").set("paid", 1));
    assert_eq!(of_write(wide, few), NONE);
}

#[test]
fn a_write_that_cannot_be_matched_with_its_read_is_stopped() {
    let by_arn = async |reads| {
        let table = Table::new("arn:aws:dynamodb:eu-central-1:000000000000:table/accounts", ["id"]);
        Ok(table.put(read::<Account>(&reads).await?))
    };
    assert_eq!(of_write(given, by_arn), ["guard-dropped"]);
}

#[test]
fn a_put_after_a_call_of_what_was_read_before_it_is_stopped() {
    #[derive(Deserialize)]
    struct Status {
        closed: Option<bool>,
    }
    #[derive(Deserialize)]
    struct Version {
        version: Option<u32>,
    }
    #[derive(Clone, Copy)]
    enum Then {
        Puts,
        PutsWithSdk,
        PutsAfterReadOfHandler,
        PutsWithCondition,
        ReplacesWithCondition,
        ReadsAndPuts,
        ReadsLessAndPuts,
        ReadsVersionAndPuts,
        Updates,
    }
    let reported = |then: Then| {
        let handle = move |_: Message<Payment>, earlier: Reads| async move {
            let account: Account = read(&earlier).await?;
            let call = ClientCall::not_idempotent("bank", OnUnknown::Quarantine, || async { Ok(()) });
            Ok::<_, HandlerError>(call.then(move |_, reads| {
                let (account, earlier) = (account.clone(), earlier.clone());
                async move {
                    Ok(Effects::new().apply(match then {
                        Then::Puts => accounts().put(account),
                        Then::PutsWithSdk => return Ok(Effects::new().write(sdk_put("accounts", &account))),
                        Then::PutsAfterReadOfHandler => accounts().put(read::<Account>(&earlier).await?),
                        Then::PutsWithCondition => accounts().put(&account).if_eq("paid", account.paid),
                        Then::ReplacesWithCondition => accounts().replace(&account).if_eq("paid", account.paid),
                        Then::ReadsAndPuts => accounts().put(read::<Account>(&reads).await?),
                        Then::ReadsLessAndPuts => {
                            assert_eq!(read::<Status>(&reads).await?.closed, None);
                            accounts().put(account)
                        }
                        Then::ReadsVersionAndPuts => {
                            assert_eq!(read::<Version>(&reads).await?.version, None);
                            accounts().put(json!({"id": "a", "paid": account.paid, "version": 1}))
                        }
                        Then::Updates => accounts().item("a").add("paid", 1),
                    }))
                }
            }))
        };
        let scenario = given().consumer(|kit| builder(kit).pending_calls("pending-calls").on(handle).build());
        let scenario = scenario.when(payment("a", Pay));
        let mistakes = scenario.kit().mistakes();
        scenario.then_verdicts([if mistakes.is_empty() { "applied" } else { "transient" }]);
        mistakes
    };
    let with_version = [Then::PutsWithCondition, Then::ReadsVersionAndPuts];
    for then in [Then::Puts, Then::PutsWithSdk, Then::PutsAfterReadOfHandler, Then::ReadsLessAndPuts]
        .into_iter()
        .chain(with_version)
    {
        assert_eq!(reported(then), ["unguarded-put"]);
    }
    for then in [Then::ReplacesWithCondition, Then::ReadsAndPuts, Then::Updates] {
        assert_eq!(reported(then), NONE);
    }
}

#[test]
fn a_put_of_an_item_from_an_index_is_stopped() {
    async fn find(reads: &Reads) -> Result<Account, HandlerError> {
        let found: Vec<Account> = reads.all(accounts().list(0).index("by_paid", ["paid"])).await?;
        Ok(found.into_iter().find(|account| account.id == "a").unwrap())
    }
    let given = || given().index("accounts", "by_paid", ["paid"]);
    assert_eq!(of_write(given, async |reads| Ok(accounts().put(find(&reads).await?))), ["unguarded-put"]);
    assert_eq!(of_write(given, async |reads| Ok(accounts().put(find(&reads).await?).if_exists())), ["unguarded-put"]);
    let conditional = async |reads| Ok(accounts().put(find(&reads).await?).if_eq("paid", 0));
    assert_eq!(of_write(given, conditional), ["unguarded-put"]);
    let after_narrow_read = async |reads| {
        read::<serde::de::IgnoredAny>(&reads).await?;
        Ok(accounts().put(find(&reads).await?).if_eq("paid", 0))
    };
    assert_eq!(of_write(given, after_narrow_read), ["unguarded-put"]);
    assert_eq!(of_write(given, async |reads| Ok(accounts().replace(find(&reads).await?).if_eq("paid", 0))), NONE);
    let sdk = async |reads| Ok(Effects::new().write(sdk_put("accounts", &find(&reads).await?)));
    assert_eq!(of_effects(given(), sdk), ["unguarded-put"]);
    let again = async |reads| {
        find(&reads).await?;
        Ok(accounts().put(read::<Account>(&reads).await?))
    };
    assert_eq!(of_write(given, again), NONE);
    let other = async |reads| Ok(accounts().insert(Account { id: "new".to_owned(), ..find(&reads).await? }));
    assert_eq!(of_write(given, other), NONE);
}

async fn read_outside(outbox: &Outbox) -> Account {
    outbox.get_item(&accounts(), "a").await.unwrap().unwrap()
}

#[test]
fn a_put_of_what_the_outbox_has_read_is_stopped_within_one_invocation() {
    let producer = || given().producer(|kit| kit.outbox());
    let commit = async |outbox: &Outbox, write| drop(outbox.commit(Transaction::new().apply(write)).await);
    let put = producer().when_called(async |outbox| commit(outbox, accounts().put(read_outside(outbox).await)).await);
    assert_eq!(put.kit().mistakes(), ["unguarded-put"]);

    let conditional = async |outbox: &Outbox| {
        commit(outbox, accounts().replace(read_outside(outbox).await).if_eq("paid", 0)).await;
    };
    assert_eq!(producer().when_called(conditional).kit().mistakes(), NONE);
    let create = async |outbox: &Outbox| {
        assert!(outbox.get_item::<Account>(&accounts(), "new").await.unwrap().is_none());
        commit(outbox, accounts().insert(json!({"id": "new"}))).await;
    };
    assert_eq!(producer().when_called(create).kit().mistakes(), NONE);
    let replace = async |outbox: &Outbox| {
        drop(outbox.commit(Transaction::new().write(sdk_put("accounts", &json!({"id": "a"})))).await)
    };
    assert_eq!(producer().when_called(read_outside).when_called(replace).kit().mistakes(), NONE);
}

#[test]
fn a_route_that_puts_what_it_has_read_without_its_reads_is_stopped() {
    async fn outside(commit: Commit, State(outbox): State<Outbox>) -> axum::response::Response {
        let account = read_outside(&outbox).await;
        commit.run(async move |_| Ok((Transaction::new().apply(accounts().put(account)), ()))).await
    }
    async fn inside(commit: Commit) -> axum::response::Response {
        commit
            .run(async |reads| Ok((Transaction::new().apply(accounts().put(read::<Account>(&reads).await?)), ())))
            .await
    }
    for (path, status, reported) in [("/outside", 500, &["unguarded-put"][..]), ("/inside", 200, &[])] {
        let routes = Router::new().route("/outside", post(outside)).route("/inside", post(inside));
        let api = given().producer_function(|env| env.router("api", routes.with_state(env.outbox())));
        let api = api.when_requested(HttpRequest::post(path, ()).key("k").user("ann")).then_status(status);
        assert_eq!(api.kit().mistakes(), reported);
    }
}

/// Reads the account `a` for its own event, and replaces it for that of another one.
async fn read_or_put(event: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
    if event.account == "a" {
        reads.get_item::<Account>(&accounts(), "a").await?;
        return Ok(Effects::new());
    }
    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    Ok(Effects::new().write(sdk_put("accounts", &json!({"id": "a"}))))
}

#[test]
fn what_one_event_reads_does_not_count_for_another() {
    let scenario = given().strict().consumer(|kit| builder(kit).on(read_or_put).build());
    scenario.when_batch([payment("a", Pay), payment("b", Pay)]).then_verdicts(["applied"; 2]);
}

#[test]
fn keeping_the_newest_value_of_an_attribute_that_is_missing_is_stopped() {
    const NOW: &str = "2027-01-15T08:00:00Z";
    let reported = ["compares-missing-attribute"];
    let newest = |table: Table, id: &str| table.item(id).set("at", NOW).if_lt("at", NOW);
    assert_eq!(of_write(given, move |_| async move { Ok(newest(accounts(), "a")) }), reported);
    for write in [
        newest(accounts(), "new"),
        newest(accounts().folding(), "new"),
        newest(accounts(), "new").if_ne("status", "closed"),
        accounts().replace(json!({"id": "new", "v": 2})).if_lt("v", 2),
    ] {
        let with = |policy: OnConditionFailed| {
            let write = write.clone();
            of_effects(given(), move |_| std::future::ready(Ok(Effects::new().apply_or(write.clone(), policy.clone()))))
        };
        assert_eq!(with(OnConditionFailed::Stale), reported);
        // The event is retried until another one has created the item.
        assert_eq!(with(OnConditionFailed::Rerun), NONE);
    }
    let change = async |_: Message<Payment>| {
        let change = Change::once("accounts", key()).set("at", number(5));
        Ok::<_, HandlerError>(change.only_if("#at < :at", [(":at", number(5))], OnConditionFailed::Stale))
    };
    let scenario = given().consumer(|kit| builder(kit).on(change).build()).when(payment("a", Pay));
    assert_eq!(scenario.then_retried([0]).then_nothing_written().kit().mistakes(), reported);

    let only_if_some = move |_| async move { Ok(newest(accounts(), "a").if_some("at")) };
    assert_eq!(of_write(|| with("at", AttributeValue::Null(true)), only_if_some), NONE);
    let in_rust = async |reads| {
        assert!(read::<Value>(&reads).await?["at"].as_str() < Some(NOW));
        Ok(accounts().item("a").set("at", NOW))
    };
    assert_eq!(of_write(given, in_rust), NONE);
    let later = || with("at", text("2028-01-01T00:00:00Z"));
    assert_eq!(of_write(later, move |_| async move { Ok(newest(accounts(), "a")) }), NONE);
    assert_eq!(of_write(given, move |_| async move { Ok(newest(accounts(), "new").if_exists()) }), NONE);
}

#[test]
fn a_comparison_that_is_wrong_because_a_number_is_a_string_is_stopped() {
    let pay = |price: Value| accounts().item("a").set("paid", 1).if_ge("balance", price);
    let after_read = move |reads| async move { read::<Value>(&reads).await.map(|_| pay(json!("100"))) };
    assert_eq!(of_write(|| with("balance", text("9")), after_read), ["number-compared-as-text"]);
    for stored in [text("100"), number(100)] {
        let blind = move |_| async move { Ok(pay(json!("9"))) };
        assert_eq!(of_write(|| with("balance", stored.clone()), blind), ["number-compared-as-text"]);
    }
    assert_eq!(
        of_write(|| with("balance", text("200")), move |_| async move { Ok(pay(json!(100))) }),
        ["number-compared-as-text"]
    );
    assert_eq!(of_write(|| with("balance", number(9)), move |_| async move { Ok(pay(json!(100))) }), NONE);
    assert_eq!(of_write(|| with("balance", text("009")), after_read), NONE);
}

/// Returns what is reported if the newer event sets `status`, and the late one this attribute.
fn of_late_upsert(late: &'static str) -> Vec<&'static str> {
    let handle = move |event: Message<Payment>| async move {
        let sequence = event.sequence().unwrap();
        let name = if sequence == 1 { late } else { "status" };
        Ok::<_, HandlerError>(Upsert::if_newer("accounts", key(), sequence).set(name, number(sequence)))
    };
    let scenario = given().consumer(|kit| builder(kit).on(handle).build()).when(payment("a", Pay).sequence(2));
    scenario.when(payment("a", Pay).sequence(1)).then_stale().kit().mistakes()
}

#[test]
fn a_late_upsert_with_other_attributes_is_reported() {
    assert_eq!(of_late_upsert("address"), ["upsert-attributes-differ"]);
    assert_eq!(of_late_upsert("status"), NONE);
}

#[test]
fn a_path_that_is_taken_as_a_name_is_stopped() {
    let given = || with("address", AttributeValue::M(item([("city", text("Bonn"))])));
    for (name, reported) in
        [("address.city", &["path-taken-as-name"][..]), ("items[0]", &["path-taken-as-name"]), ("example.com", &[])]
    {
        assert_eq!(of_write(given, move |_| async move { Ok(accounts().item("a").set(name, 1)) }), reported);
        // After a read, the function sees it without the kit's table.
        let handle = move |_: Message<Payment>, reads: Reads| async move {
            read::<Account>(&reads).await?;
            Ok::<_, HandlerError>(Effects::new().apply(accounts().item("a").remove(name)))
        };
        let scenario = given().consumer(|kit| builder(kit).on(handle).build()).when(payment("a", Pay));
        let is_sent = scenario.kit().store().calls().iter().any(|call| !call.actions.is_empty());
        assert_eq!((&*scenario.kit().mistakes(), is_sent), (reported, reported.is_empty()));
    }
    let allowed = || given().setting("ALLOW_MISTAKES", "path-taken-as-name");
    assert_eq!(of_write(allowed, async |_| Ok(accounts().item("a").set("address.city", 1))), NONE);
}

#[test]
#[should_panic(expected = "mistake path-taken-as-name")]
fn a_path_without_a_read_fails_its_test() {
    let relocate = async |_: Message<Payment>| {
        Ok::<_, HandlerError>(Effects::new().apply(accounts().item("a").set("address.city", "Ulm")))
    };
    let given = with("address", AttributeValue::M(item([("city", text("Bonn"))])));
    given.consumer(|kit| builder(kit).on(relocate).build()).when(payment("a", Pay));
}

#[test]
fn the_rust_name_of_a_renamed_field_is_stopped() {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Credits {
        free_credits: u32,
    }
    let reported = |write: fn(Write, u32) -> Write| {
        let decide =
            move |reads| async move { Ok(write(accounts().item("a"), read::<Credits>(&reads).await?.free_credits)) };
        of_write(|| with("freeCredits", number(5)), decide)
    };
    assert_eq!(reported(|write, credits| write.set("free_credits", credits - 1)), ["misspelled-attribute"]);
    assert_eq!(reported(|write, _| write.add("paid", 1).if_none("free_credits")), ["misspelled-attribute"]);
    assert_eq!(reported(|write, credits| write.set("freeCredits", credits - 1)), NONE);
    assert_eq!(reported(|write, credits| write.set("free_credits", credits).remove("freeCredits")), NONE);
}

#[test]
fn a_value_whose_text_has_another_order_is_stopped_whatever_the_item_has() {
    #[derive(Serialize)]
    enum Status {
        Open,
    }
    #[derive(Serialize)]
    #[serde(transparent)]
    struct Money(bigdecimal::BigDecimal);
    #[derive(Serialize)]
    struct Day(&'static str);

    let reported =
        |write: Write| of_effects(given(), move |_| std::future::ready(Ok(Effects::new().apply(write.clone()))));
    let pay = || accounts().item("a").add("paid", 1);
    for write in [
        pay().if_lt("status", Status::Open),
        pay().if_ge("balance", Money(100.into())),
        pay().if_lt("at", "2027-01-15T10:00:00+02:00"),
        pay().if_lt("at", Some("2027-01-15T10:00:00.5-05:00[America/New_York]")),
    ] {
        assert_eq!(reported(write), ["number-compared-as-text"]);
    }
    for write in [
        pay().if_ne("status", Status::Open),
        pay().if_ge("balance", Money(100.into()).0),
        pay().if_lt("day", Day("20270115")),
        pay().if_lt("at", "2027-01-15T08:00:00+00:00"),
        pay().if_lt("at", "2027-01-15T08:00:00Z#o-1"),
    ] {
        assert_eq!(reported(write), NONE);
    }
}

#[test]
fn a_decimal_inside_a_wrapper_is_compared_as_a_number() {
    #[derive(Serialize)]
    struct Money(bigdecimal::BigDecimal);
    let buy = async |_: Message<Payment>| {
        let write = accounts().item("a").add("paid", 1).if_ge("balance", Money(100.into()));
        Ok::<_, HandlerError>(Effects::new().apply_or(write, OnConditionFailed::Stale))
    };
    for (balance, verdict) in [("9", "stale"), ("0100", "applied")] {
        let scenario = with("balance", text(balance)).strict().consumer(|kit| builder(kit).on(buy).build());
        scenario.when(payment("a", Pay)).then_verdicts([verdict]);
    }
}

#[test]
fn an_upsert_removes_a_field_that_its_struct_skips_and_has_one_result_in_both_orders() {
    #[derive(Serialize)]
    struct Profile {
        #[serde(skip_serializing_if = "Option::is_none")]
        phone: Option<u32>,
    }
    type Fill = fn(Upsert, Option<u32>) -> Upsert;
    let deliver = |fill: Fill, order: [u64; 2]| {
        let handle = move |event: Message<Payment>| async move {
            let sequence = event.sequence().unwrap();
            Ok::<_, HandlerError>(fill(Upsert::if_newer("accounts", key(), sequence), (sequence == 1).then_some(7)))
        };
        let scenario = given().consumer(|kit| builder(kit).on(handle).build());
        let scenario =
            order.iter().fold(scenario, |scenario, sequence| scenario.when(payment("a", Pay).sequence(*sequence)));
        let account: Value = scenario.kit().memory().value("accounts", "a").unwrap();
        (json!([account["version"], account.get("phone").unwrap_or(&json!("missing"))]), scenario.kit().mistakes())
    };
    let skips: Fill = |upsert, phone| upsert.set_all(&Profile { phone }).unwrap();
    let stores_null: Fill = |upsert, phone| upsert.set_all(&json!({"phone": phone})).unwrap();
    let sets_it: Fill = |upsert, phone| {
        let upsert = upsert.set_all(&Profile { phone }).unwrap();
        if phone.is_none() { upsert.set("phone", AttributeValue::Null(true)) } else { upsert }
    };
    for order in [[1, 2], [2, 1]] {
        assert_eq!(deliver(skips, order), (json!([2, "missing"]), vec![]));
        assert_eq!(
            [deliver(stores_null, order), deliver(sets_it, order)],
            [(); 2].map(|()| (json!([2, null]), vec![]))
        );
    }
}

#[test]
fn a_nested_update_with_a_placeholder_for_each_part_is_not_stopped() {
    let nested = async |_: Message<Payment>, reads: Reads| {
        read::<Account>(&reads).await?;
        let update = Update::builder().table_name("accounts").set_key(Some(key())).update_expression("SET #a.#c = :c");
        let update = update.expression_attribute_names("#a", "address").expression_attribute_names("#c", "city");
        Ok::<_, HandlerError>(Effects::new().update(update.expression_attribute_values(":c", text("Ulm")).build()?))
    };
    let given = with("address", AttributeValue::M(item([("city", text("Bonn"))]))).strict();
    given.consumer(|kit| builder(kit).on(nested).build()).when(payment("a", Pay)).then_applied();
}

#[test]
#[should_panic(expected = r#"call env.allow_mistake("path-taken-as-name") in its wiring function"#)]
fn a_strict_test_says_how_to_allow_its_mistake() {
    of_effects(given().strict(), async |_| Ok(Effects::new().apply(accounts().item("a").set("items[0]", 1))));
}

#[test]
fn a_call_that_has_no_effect_is_stopped() {
    let reported = |limit: usize| {
        of_effects(given(), move |reads| async move {
            assert_eq!(reads.all::<Account>(accounts().scan().limit(limit)).await?.len(), 3);
            Ok(Effects::new())
        })
    };
    assert_eq!(reported(1), ["argument-ignored"]);
    assert_eq!(reported(3), NONE);
    let twice = async |outbox: &Outbox| {
        let request = |key: &str| IdempotentRequest::new("api", "ann", &key.parse().unwrap(), "");
        outbox.commit(Transaction::new().idempotent(request("one")).idempotent(request("two"))).await.unwrap_err()
    };
    assert_eq!(given().producer(|kit| kit.outbox()).when_called(twice).kit().mistakes(), ["argument-ignored"]);
}

#[tokio::test(start_paused = true)]
async fn what_one_event_of_a_dry_run_reads_does_not_count_for_another() {
    let (log, memory) = (oncebox::operations::MistakeLog::new(), MemoryStore::new().table("accounts", ["id"]));
    let database = oncebox_testing::database(memory).with_mistake_log(&log);
    let consumer =
        oncebox::consumer::Consumer::new("payments", database).inbox("inbox").on(read_or_put).build().unwrap();
    let bodies = ["a", "b"].map(|account| crate::fixture::event_json(account, account, Pay));
    let deadline = oncebox_testing::PausedClock::start().deadline_in(10_000);
    let verdicts = consumer.dry_run(bodies.iter().map(String::as_str), deadline).await;
    assert!(verdicts.iter().all(|verdict| verdict.error().is_none()), "{verdicts:?}");
    assert_eq!(log.names(), NONE);
}
