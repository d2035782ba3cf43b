//! What the API documentation of `Upsert` says about deletions and missing values.

use oncebox::dynamodb::to_item;
use oncebox::effect::Upsert;
use oncebox::prelude::*;
use oncebox_testing::{Given, SqsMessage, Subscription};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct User {
    id: String,
    name: Option<String>,
    deleted: bool,
}
oncebox::event!(User = "UserChanged", aggregate "User", id id);

async fn copy(user: Message<User>) -> Result<Upsert, HandlerError> {
    let key = to_item(&json!({"id": user.id}))?;
    Ok(Upsert::if_newer("users", key, user.sequence().unwrap()).set_all(&*user)?)
}

fn view(env: &Env) -> impl Function {
    env.consumer("view", ()).on(copy)
}

fn given() -> Given {
    Given::new().strict().table("users", ["id"])
}

fn changed(sequence: u64, name: Option<&str>) -> SqsMessage {
    let user = User { id: "u-1".into(), name: name.map(Into::into), deleted: name.is_none() };
    SqsMessage::new(&user).sequence(sequence)
}

#[test]
fn a_tombstone_stays_in_every_order() {
    given().system().function(view, Subscription::all()).run(|shop| {
        for (sequence, name) in [(1, Some("Ann")), (3, None), (2, Some("Anne"))] {
            shop.publish(changed(sequence, name));
        }
        shop.settle();
        let user = shop.item("users", "u-1");
        assert!(user["deleted"] == true && user["name"].is_null(), "{user}");
    });
}

#[test]
fn null_cannot_clear_the_key_of_an_index() {
    given()
        .index("users", "by_name", ["name"])
        .function(view)
        .when(changed(1, Some("Ann")))
        .when(changed(2, None))
        .then_has("users", "u-1", json!({"name": "Ann", "deleted": false}));
}
