//! Random inserts, moves and deletes, with and without lists. Each job records what it has listed, and that must be what the
//! table had at its commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use oncebox::dynamodb::from_item;
use oncebox::inbox::IdempotentRequest;
use oncebox_sim::{Failure, Fault, Target};

use super::*;

const JOBS: usize = 12;
/// The milliseconds within which the jobs start.
const START: u64 = 600;

#[derive(Debug, Clone, Copy, Default)]
struct Setup {
    /// Whether the parent is in the table of its rows.
    is_one_table: bool,
    has_second_table: bool,
    /// Jobs are requests if this is 0.
    batch_size: usize,
    folds: bool,
    has_crashes: bool,
    /// Whether one job deletes the parent with all its rows.
    has_deletion: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Insert,
    Move,
    Delete,
    OnlyList,
    BlindInsert,
    BlindMove,
    DeleteParent,
}

#[derive(Debug, Clone, Copy)]
struct Task {
    kind: Kind,
    table: usize,
    pause: u64,
    /// Otherwise, the library increments the number.
    raises_by_hand: bool,
}

struct Program {
    parents: Table,
    parent: serde_json::Value,
    rows: Vec<Table>,
    tasks: Vec<Task>,
}

#[derive(Debug, Deserialize)]
struct Record {
    times: usize,
    /// The rows of each table that the job has listed.
    saw: BTreeMap<String, Vec<Row>>,
}

impl Program {
    fn draw(setup: Setup) -> Self {
        let fold = |table: Table| if setup.folds { table.folding() } else { table };
        let tables = ["bookings", "repairs"].map(|name| fold(Table::new(name, ["pk", "sk"])));
        let (parents, parent, number) = match setup.is_one_table {
            true => (tables[0].clone(), json!({"pk": "c", "sk": "CAR"}), json!(["CAR", "changes"])),
            false => (fold(cars()), json!({"id": "c"}), json!("changes")),
        };
        let tables = tables.iter().take(1 + usize::from(setup.has_second_table));
        let rows = Vec::from_iter(tables.map(|table| table.guarded_by(&parents, &number)));
        let kinds = [Kind::Insert, Kind::Move, Kind::Delete, Kind::OnlyList, Kind::BlindInsert, Kind::BlindMove];
        let task = |number| Task {
            kind: if setup.has_deletion && number == 0 { Kind::DeleteParent } else { fastrand::choice(kinds).unwrap() },
            table: fastrand::usize(..rows.len()),
            pause: if fastrand::u8(..4) == 0 { fastrand::u64(..300) } else { 0 },
            // After a deletion, only such a job creates the parent again.
            raises_by_hand: setup.has_deletion || fastrand::bool(),
        };
        let tasks = (0..JOBS).map(task).collect();
        Self { parents, parent, rows, tasks }
    }

    async fn writes(self: Arc<Self>, number: usize, reads: Reads) -> Result<Vec<Write>, HandlerError> {
        let Task { kind, table, pause, raises_by_hand } = self.tasks[number];
        let (rows, parent) = (&self.rows[table], self.parents.item(&self.parent).or_create());
        let listed = match kind {
            Kind::BlindInsert | Kind::BlindMove => &[],
            Kind::DeleteParent => &self.rows[..],
            _ => std::slice::from_ref(rows),
        };
        let mut saw = BTreeMap::new();
        for table in listed {
            saw.insert(table.name(), list(&reads, table).await?);
        }
        if pause > 0 {
            sleep(ms(pause)).await;
        }

        let record =
            Table::new("effects", ["id"]).item(number.to_string()).add("times", 1).set("saw", &saw).or_create();
        let chosen = saw.get(rows.name()).and_then(|rows| rows.get(number % rows.len().max(1)));
        let write = match (kind, chosen) {
            (Kind::DeleteParent, _) => {
                let deletes =
                    listed.iter().flat_map(|table| saw[table.name()].iter().map(|row| table.item(row).delete()));
                return Ok([record, parent.delete()].into_iter().chain(deletes).collect());
            }
            (Kind::OnlyList, _) => return Ok(vec![record]),
            (Kind::Move, Some(row)) => rows.item(row).set("slot", number).or_create(),
            (Kind::Delete, Some(row)) => rows.item(row).delete(),
            (Kind::BlindMove, _) => rows.item(("c", "moving")).set("slot", number).or_create(),
            _ => rows.insert(row(format!("new-{number}"), number)),
        };
        Ok([record, write].into_iter().chain(raises_by_hand.then(|| parent.add("changes", 1))).collect())
    }
}

/// Runs the jobs of a seed, and returns the first list that its commit should have failed.
fn wrong_list(seed: u64, setup: Setup, waits: Waits) -> Option<String> {
    let fault = |failure| Fault { target: Target::DynamoDb, failure, from: 0, until: 5, share: 0.03 };
    let failures = [Failure::LosesAnswers, Failure::Refuses, Failure::Throttles, Failure::IsSlow];
    let faults = if setup.has_crashes { failures.map(fault).into() } else { Vec::new() };
    simulate(Plan { faults, ..seeded(seed) }, waits, async |dynamodb| {
        let program = Arc::new(Program::draw(setup));
        dynamodb.set_lateness(Box::new(|actions| {
            // Nothing names the rows of a commit that deletes their parent.
            let deletes_parent = actions.iter().filter_map(|action| action.delete()).any(|delete| {
                delete.table_name == "cars"
                    || delete.key.get("sk").is_some_and(|sk| *sk == oncebox_testing::text("CAR"))
            });
            let late = |_| if deletes_parent || fastrand::bool() { 0 } else { fastrand::u64(..=200) };
            actions.iter().map(late).collect()
        }));
        let first = program.rows.iter().map(|rows| rows.insert(row("first", JOBS)));
        let first = Vec::from_iter(first.chain([program.parents.item(&program.parent).add("changes", 1).or_create()]));
        while dynamodb.tables().items("bookings").is_empty() {
            _ = outbox(&dynamodb).commit(transaction(first.clone())).await;
        }

        let lifetime =
            || if setup.has_crashes && fastrand::bool() { ms(fastrand::u64(..300)) } else { never_crashes() };
        if setup.batch_size == 0 {
            join_all((0..JOBS).map(|number| request(&dynamodb, &program, number, lifetime))).await;
        } else {
            let jobs = Vec::from_iter(0..JOBS);
            let batches = jobs.chunks(setup.batch_size).map(|jobs| (ms(fastrand::u64(..START)), jobs.to_vec()));
            let start = |database| {
                let program = Arc::clone(&program);
                consumer(database, move |number, reads| Arc::clone(&program).writes(number, reads))
            };
            deliver(&dynamodb, batches, start, lifetime).await;
        }
        // A slow request can still be on its way.
        sleep(ms(10_000)).await;
        first_wrong_list(&dynamodb)
    })
}

async fn request(dynamodb: &DynamoDb, program: &Arc<Program>, number: usize, lifetime: impl Fn() -> Duration) {
    for _ in 0..100 {
        sleep(ms(fastrand::u64(..START))).await;
        let request = IdempotentRequest::new("api", "user", &format!("key-{number}").parse().unwrap(), "");
        let decide = async |reads| Ok::<_, Error>((transaction(Arc::clone(program).writes(number, reads).await?), ""));
        if let Ok(Ok(_)) = tokio::time::timeout(lifetime(), outbox(dynamodb).run_idempotent(request, decide)).await {
            return;
        }
    }
    panic!("request {number} never ends");
}

/// Follows the streams of all tables in the order of their writes. A job's record is the first of its writes.
fn first_wrong_list(dynamodb: &DynamoDb) -> Option<String> {
    let stream = |table| dynamodb.tables().stream(table).into_iter().map(move |write| (table, write));
    let mut writes = Vec::from_iter(["effects", "bookings", "repairs"].into_iter().flat_map(stream));
    writes.sort_by(|(_, one), (_, other)| one.sequence.cmp(&other.sequence));
    let (mut rows, mut jobs) = (BTreeMap::new(), 0);
    for (table, write) in writes {
        if table != "effects" {
            // The parent is no `Row`.
            let row = write.new_image.and_then(|item| from_item::<Row>(&item).ok());
            rows.insert((table, write.keys["sk"].as_s().unwrap().clone()), row);
            continue;
        }
        let Record { times, saw } = from_item(&write.new_image.unwrap()).unwrap();
        assert_eq!(times, 1);
        jobs += 1;
        for (listed, saw) in saw {
            let had =
                Vec::from_iter(rows.iter().filter(|((of, _), _)| *of == listed).filter_map(|(_, row)| row.clone()));
            if saw != had {
                return Some(format!("job {:?} has listed {saw:?}, but {listed} had {had:?}", write.keys["id"]));
            }
        }
    }
    assert_eq!(jobs, JOBS);
    None
}

#[track_caller]
fn is_serializable(setup: impl Fn(u64) -> Setup) {
    for seed in seeds() {
        assert_eq!(wrong_list(seed, setup(seed), Waits::Everybody), None, "seed {seed}: {:?}", setup(seed));
    }
    for mutant in [Waits::Nobody, Waits::OnlyLists] {
        assert!((1..=200).any(|seed| wrong_list(seed, setup(seed), mutant).is_some()), "{mutant:?}");
    }
}

/// Takes turns between requests and single events.
fn plain(seed: u64) -> Setup {
    Setup { batch_size: usize::from(seed.is_multiple_of(2)), ..Setup::default() }
}

/// Also takes turns between the layouts.
fn any_layout(seed: u64) -> Setup {
    Setup { is_one_table: seed % 4 < 2, has_second_table: seed.is_multiple_of(3), ..plain(seed) }
}

#[test]
fn in_two_tables() {
    is_serializable(plain);
}

#[test]
fn in_one_table() {
    is_serializable(|seed| Setup { is_one_table: true, ..plain(seed) });
}

#[test]
fn for_two_tables_of_rows_with_one_parent() {
    is_serializable(|seed| Setup { has_second_table: true, ..any_layout(seed) });
}

#[test]
fn in_batches() {
    is_serializable(|seed| Setup { batch_size: 4, ..any_layout(seed) });
}

#[test]
fn in_folding_tables() {
    is_serializable(|seed| Setup { batch_size: 4, folds: true, ..any_layout(seed) });
}

#[test]
fn with_crashes_and_faults() {
    is_serializable(|seed| Setup {
        batch_size: [0, 1, 4][seed as usize / 4 % 3],
        has_crashes: true,
        ..any_layout(seed)
    });
}

#[test]
fn with_a_parent_that_is_deleted_and_created_again() {
    is_serializable(|seed| Setup { has_deletion: true, ..any_layout(seed) });
}
