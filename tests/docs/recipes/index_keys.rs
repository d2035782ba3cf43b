//! "Computed index keys" and "Change a field's format" of docs/how-to/tables.md

use oncebox::dynamodb::Write;
use oncebox::prelude::*;
use oncebox_testing::{Given, Subscription};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
struct Ticket {
    id: String,
    team: String,
    status: String,
    /// The key of an index.
    #[serde(default)]
    queue: String,
}

impl Ticket {
    fn save(mut self, tickets: &Table) -> Write {
        self.queue = format!("{}#{}", self.team, self.status);
        tickets.put(&self)
    }
}

/// A ticket that computes the same key while it is serialized.
#[derive(Clone, Serialize, Deserialize)]
#[serde(into = "Ticket")]
struct Computing {
    id: String,
    team: String,
    status: String,
}

impl From<Computing> for Ticket {
    fn from(Computing { id, team, status }: Computing) -> Self {
        Self { queue: format!("{team}#{status}"), id, team, status }
    }
}

#[derive(Serialize, Deserialize)]
struct Touched {
    id: String,
}
oncebox::event!(Touched = "Touched", aggregate "Ticket", id id);

/// Returns the row `t` after two events, for each of which `change` has written it.
fn after<T: serde::de::DeserializeOwned + Send + 'static>(row: Value, change: fn(T, &Table) -> Write) -> Value {
    let handle = move |event: Message<Touched>, reads: Reads, table: Table| async move {
        let row = reads.require(&table, &event.id).await?;
        Ok::<_, HandlerError>(Effects::new().apply(change(row, &table)))
    };
    let given = Given::new().strict().table("rows", ["id"]).put("rows", row);
    let touched = Touched { id: "t".into() };
    let done = given.function(move |env| env.consumer("rows", env.table("ROWS_TABLE", ["id"])).on(handle));
    done.when(&touched)
        .then_applied()
        .when(&touched)
        .then_applied()
        .kit()
        .memory()
        .value("rows", "t")
        .unwrap()
}

fn ticket(queue: &str) -> Value {
    json!({"id": "t", "team": "red", "status": "open", "queue": queue})
}

#[test]
fn a_key_in_a_field_follows_its_parts_and_is_corrected_by_the_next_save() {
    let close = |ticket, table: &Table| Ticket { status: "closed".into(), ..ticket }.save(table);
    assert_eq!(after(ticket("red#open"), close)["queue"], "red#closed");
    assert_eq!(after(ticket("red#stale"), Ticket::save)["queue"], "red#open");
}

#[test]
fn a_key_that_is_computed_while_serializing_follows_only_a_put_of_a_changed_part() {
    let close = |ticket, table: &Table| table.put(&Computing { status: "closed".into(), ..ticket });
    assert_eq!(after(ticket("red#open"), close)["queue"], "red#closed");
    let set = |ticket: Computing, table: &Table| table.item(ticket.id).set("status", "closed");
    assert_eq!(after(ticket("red#open"), set)["queue"], "red#open");
    assert_eq!(after(ticket("red#stale"), |ticket: Computing, table| table.put(&ticket))["queue"], "red#stale");
}

#[test]
fn a_job_that_saves_each_row_migrates_the_keys_beside_a_change() {
    #[derive(Serialize, Deserialize)]
    struct MigrationDue {
        id: String,
        after: Option<String>,
    }
    oncebox::event!(MigrationDue = "MigrationDue", aggregate "Job", id id);

    async fn migrate(
        job: Message<MigrationDue>,
        reads: Reads,
        tickets: Table,
    ) -> Result<Effects, HandlerError> {
        let page = reads
            .page::<Ticket>(tickets.unchecked().scan().limit(2).after(job.after.as_ref()))
            .await?;
        let saves = page.items.into_iter().map(|ticket| ticket.save(&tickets));
        let rest = page.next.map(|after| MigrationDue { id: job.id.clone(), after: Some(after) });
        Ok(rest.into_iter().fold(saves.fold(Effects::new(), Effects::apply), Effects::emit))
    }
    async fn close(event: Message<Touched>, reads: Reads, tickets: Table) -> Result<Effects, HandlerError> {
        let ticket = reads.require(&tickets, &event.id).await?;
        Ok(Effects::new().apply(Ticket { status: "closed".into(), ..ticket }.save(&tickets)))
    }

    let wire = |env: &Env| env.consumer("tickets", env.table("TICKETS_TABLE", ["id"])).on(migrate).on(close);
    let given = Given::new().strict().table("tickets", ["id"]).put("tickets", ticket("open/red"));
    let given =
        given.put("tickets", json!({"id": "a", "team": "blue", "status": "open", "queue": "open/blue"}));
    let given = given.put("tickets", json!({"id": "b", "team": "green", "status": "open"}));
    given.system().function(wire, Subscription::all()).run(|run| {
        run.publish(&MigrationDue { id: "keys".into(), after: None });
        run.publish(&Touched { id: "t".into() });
        run.settle();
        let rows = run.items("tickets");
        assert_eq!(
            Vec::from_iter(rows.iter().map(|row| &row["queue"])),
            ["blue#open", "green#open", "red#closed"]
        );
    });
}

#[test]
fn a_second_field_takes_additions_in_the_new_format_beside_the_old_value() {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Account {
        euros: i64,
        cents: i64,
    }
    let credit = |account: Account, table: &Table| {
        table.item("t").add("cents", 25).set("seen", account.euros * 100 + account.cents)
    };
    assert_eq!(
        after(json!({"id": "t", "euros": 3}), credit),
        json!({"id": "t", "euros": 3, "cents": 50, "seen": 325})
    );
}
