//! Handlers that read, decide and write, with or without conditions. They are data, so that a seed can draw them and a failing
//! one can be made smaller.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::row::{Attributes, Field, Flat, Key, LINES_OF_ACCOUNT, Numbers, Plain, Row, Status, convert, parse};

/// Later than any run, so that no timer fires.
pub(super) const FIRST_DUE: Timestamp = Timestamp::constant(1_900_000_000, 0);
/// Of a timer that is set for a duration. It ends before [`FIRST_DUE`].
pub(super) const DELAY: Duration = Duration::from_secs(24 * 3600);

/// The data of an event.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Task {
    pub(super) number: u64,
    /// The position of its handler.
    pub(super) handler: usize,
    pub(super) account: u64,
    /// At least 1.
    pub(super) amount: i64,
    /// Replaces the effects of its handler.
    pub(super) single: Option<Single>,
    pub(super) call: Option<Call>,
}

/// Where a handler makes a call. A route makes none: it has `commit.run` in the place of `.then`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Call {
    /// Its steps run in `.then`.
    BeforeReads,
    /// The same, but they use the `Reads` of the handler or the route.
    WithOuterReads,
    /// Its steps run first, and `.then` returns their effects.
    AfterReads,
    /// Its steps run first, and it has no effects.
    WithoutThen,
}

/// An effect on the event's account alone. It is also the type of the event.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Single {
    /// Adds the amount to the stock.
    Change,
    /// Has the amount as its stock.
    Insert,
    /// Sets the stock to the amount. Its version is the number of the event.
    Upsert,
}

/// The data of an emitted or scheduled event.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) about: String,
    event: u64,
    /// What the handler has decided from.
    saw: String,
}

/// What a handler does with one item, or with each line of an account. Its other steps have other items.
#[derive(Debug, Clone)]
pub(super) struct Step {
    pub(super) place: Place,
    pub(super) read: Option<Read>,
    /// The fields from which test, edits, notes and later steps are calculated.
    pub(super) looks_at: Vec<Field>,
    pub(super) test: Test,
    pub(super) then: Branch,
    pub(super) otherwise: Branch,
    pub(super) conditions: Vec<Condition>,
    /// What it means if one of them, or a floor, is false.
    pub(super) on_false: OnFalse,
    /// Whether the write is one of the SDK's own actions.
    pub(super) is_sdk: bool,
    /// How long the handler works after the read.
    pub(super) pause: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Account,
    /// Which one depends on what the earlier steps saw, so another run can choose another one.
    OtherAccount,
    Total,
    Line,
    /// Read with a query.
    AllLines,
    /// The item that makes the handlers of an account's lines take turns.
    Parent,
    /// The same in the table of the lines.
    Head,
    /// So many items that never exist.
    Settings(u64),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Read {
    pub(super) method: Method,
    pub(super) shape: Shape,
}

/// How a handler reads. The first three are methods of its `Reads`, and each stands for one way to read all lines too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    GetItem,
    /// Reads one item as `GetItem` does, and lists the lines by the prefix of their sort key.
    Prefix,
    Get,
    /// Lists all lines through an index.
    Index,
    Scan,
    /// Lists all lines through a table without `guarded_by`.
    WithoutParent,
    /// `Outbox::get_item`.
    Outbox,
    /// A `Reads` from the function's state.
    OwnReads,
    /// A client that the library does not know.
    OwnClient,
}

/// The type that is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Row,
    Numbers,
    Status,
    Plain,
    Map,
    Flat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Test {
    Always,
    Exists,
    /// The sum of the fields that the step looks at is below this.
    Below(i64),
    /// That sum with the event's amount is even.
    Even,
    /// The stock is at least the event's amount.
    HasStock,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Condition {
    /// The write has no `or_create`, which all others have. Its step has no read.
    Implied,
    Exists,
    Absent,
    IsSome(Field),
    IsNone(Field),
    Equals(Field, i64),
    Differs(Field, i64),
    Below(Field, i64),
    AtLeast(Field, i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OnFalse {
    Rerun,
    Permanent,
    Stale,
}

#[derive(Debug, Clone)]
pub(super) struct Branch(pub(super) Write, pub(super) Notice);

#[derive(Debug, Clone)]
pub(super) enum Write {
    /// Changes these fields, and puts a [`Row`], whichever type was read.
    Put(Vec<Field>),
    /// The same with the struct that was read.
    PutRead(Vec<Field>),
    /// The same as `Put`, with `Table::replace`.
    Replace(Vec<Field>),
    /// Adds an attribute to the map or the flattened struct that was read, and puts it.
    PutBack,
    /// Changes a field, and sets its attribute to what [`Plain`] writes.
    SetAsRead(Field),
    Edit(Vec<(Field, Edit)>),
    Delete,
    /// Asks for the guard of an item that is only read.
    Check,
    Nothing,
    /// Returns a permanent error.
    Refuse,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Edit {
    Set,
    Add,
    Subtract,
    /// Subtracts with a floor of 0.
    Take,
    Remove,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Notice {
    None,
    Emit,
    Schedule,
    /// Sets a timer for [`DELAY`].
    ScheduleIn,
    Cancel,
}

/// A part of what a handler returns.
#[derive(Debug, Clone)]
pub(super) enum Effect {
    Write { key: Key, action: Action, conditions: Vec<Condition>, on_false: OnFalse, is_sdk: bool },
    Emit(Note),
    Schedule { name: String, due: Option<Timestamp>, note: Note },
    Cancel { name: String, about: String },
}

#[derive(Debug, Clone)]
pub(super) enum Action {
    /// Has the type of the item, and how the handler has read it as the same struct, if it has.
    Put(Attributes, Shape, Option<Method>),
    /// Has a [`Row`].
    Replace(Attributes),
    Update(Vec<(String, Change)>),
    Delete,
    Check,
}

#[derive(Debug, Clone)]
pub(super) enum Change {
    Set(Value),
    /// Has a set as a list, or a decimal as text.
    SetAsRead(Value),
    AddCents(i64),
    Take(i64),
    Remove,
}

/// Where a handler reads.
pub(super) trait Tables: Sync {
    type Error: Send;

    /// Returns one item, or all lines of an account.
    fn read<T: DeserializeOwned + Serialize + Send>(
        &self,
        keys: &[Key],
        method: Method,
    ) -> impl Future<Output = Result<Vec<Option<T>>, Self::Error>> + Send;

    fn pause(&self, time: Duration) -> impl Future<Output = ()> + Send;
}

impl Place {
    pub(super) fn is_line(self) -> bool {
        matches!(self, Self::Line | Self::AllLines)
    }
}

impl Method {
    pub(super) fn guards(self) -> bool {
        matches!(self, Self::GetItem | Self::Prefix | Self::Get | Self::Scan | Self::WithoutParent)
    }
}

impl Shape {
    pub(super) fn sees_all(self) -> bool {
        matches!(self, Self::Map | Self::Flat)
    }

    /// Returns the fields that a handler can change.
    pub(super) fn fields(self) -> Vec<Field> {
        match self {
            Self::Row | Self::Map | Self::Flat => Field::all(),
            Self::Numbers => Field::NUMBERS.into(),
            Self::Status => Field::STATUS.into(),
            Self::Plain => Field::PLAIN.into(),
        }
    }

    /// Returns what this type writes after it has read an item.
    pub(super) fn round_trip(self, item: &Attributes) -> Attributes {
        match self {
            Self::Row => convert(&parse::<Row>(item)),
            Self::Map => parse(item),
            Self::Flat => convert(&parse::<Flat>(item)),
            Self::Numbers => convert(&parse::<Numbers>(item)),
            Self::Status => convert(&parse::<Status>(item)),
            Self::Plain => convert(&parse::<Plain>(item)),
        }
    }
}

impl Step {
    /// Returns whether one of its two writes is of this kind.
    pub(super) fn has(&self, is_kind: impl Fn(&Write) -> bool) -> bool {
        is_kind(&self.then.0) || is_kind(&self.otherwise.0)
    }

    pub(super) fn writes(&self) -> bool {
        self.has(|write| !matches!(write, Write::Check | Write::Nothing | Write::Refuse))
    }

    pub(super) fn can_refuse(&self) -> bool {
        self.has(|write| match write {
            Write::Edit(edits) => self.read.is_none() && edits.iter().any(|(_, edit)| *edit == Edit::Take),
            other => matches!(other, Write::Refuse),
        })
    }
}

/// Runs a handler among `accounts` accounts, and returns `None` if it refuses the event.
pub(super) async fn handle<T: Tables>(
    steps: &[Step],
    task: Task,
    accounts: u64,
    tables: &T,
) -> Result<Option<Vec<Effect>>, T::Error> {
    let mut run = Run { task, carried: 0, effects: Vec::new() };
    for step in steps {
        let keys = run.keys(step.place, accounts);
        let rows = match step.read {
            None => vec![None; keys.len()],
            Some(Read { method, shape: Shape::Row }) => tables.read(&keys, method).await?,
            Some(Read { method, shape: Shape::Numbers }) => as_rows::<Numbers>(tables.read(&keys, method).await?),
            Some(Read { method, shape: Shape::Status }) => as_rows::<Status>(tables.read(&keys, method).await?),
            Some(Read { method, shape: Shape::Plain }) => as_rows::<Plain>(tables.read(&keys, method).await?),
            Some(Read { method, shape: Shape::Map }) => as_rows::<Attributes>(tables.read(&keys, method).await?),
            Some(Read { method, shape: Shape::Flat }) => as_rows::<Flat>(tables.read(&keys, method).await?),
        };
        if !step.pause.is_zero() {
            tables.pause(step.pause).await;
        }
        if !keys.into_iter().zip(rows).all(|(key, row)| run.decide(step, key, row)) {
            return Ok(None);
        }
    }
    Ok(Some(if task.call == Some(Call::WithoutThen) { Vec::new() } else { run.effects }))
}

fn as_rows<T: Serialize>(items: Vec<Option<T>>) -> Vec<Option<Row>> {
    items.iter().map(|item| item.as_ref().map(Row::of)).collect()
}

struct Run {
    task: Task,
    /// A small number that follows from what the earlier steps saw.
    carried: i64,
    effects: Vec<Effect>,
}

impl Run {
    fn keys(&self, place: Place, accounts: u64) -> Vec<Key> {
        let Task { account, number, .. } = self.task;
        match place {
            Place::Account => vec![Key::Account(account)],
            Place::OtherAccount => {
                vec![Key::Account((account + 1 + self.carried.cast_unsigned() % accounts) % (accounts + 1))]
            }
            Place::Total => vec![Key::Total],
            Place::Parent => vec![Key::Parent(account)],
            Place::Head => vec![Key::Head(account)],
            Place::Settings(count) => (0..count).map(Key::Setting).collect(),
            Place::Line => vec![Key::Line(account, number % LINES_OF_ACCOUNT)],
            Place::AllLines => (0..LINES_OF_ACCOUNT).map(|line| Key::Line(account, line)).collect(),
        }
    }

    /// Adds the effects of a step for one item, and returns `false` if it refuses the event.
    fn decide(&mut self, step: &Step, key: Key, found: Option<Row>) -> bool {
        let (exists, row) = (found.is_some(), found.unwrap_or_default());
        let sum: i64 = step.looks_at.iter().map(|field| row.measure(*field)).sum();
        let holds = match step.test {
            Test::Always => true,
            Test::Exists => exists,
            Test::Below(limit) => sum < limit,
            Test::Even => (sum + self.task.amount) % 2 == 0,
            Test::HasStock => row.measure(Field::Stock) >= self.task.amount,
        };
        let Branch(write, notice) = if holds { &step.then } else { &step.otherwise };
        let values: Vec<Value> = step.looks_at.iter().map(|field| row.value(*field)).collect();
        let note = Note { about: key.partition(), event: self.task.number, saw: json!([exists, values]).to_string() };
        // Only an item that was read can be put.
        let is_unread = !step.is_sdk && (step.read.is_none() || step.place == Place::AllLines && !exists);
        let action = match write {
            Write::Put(fields) | Write::PutRead(fields) if is_unread => {
                Some(Action::Replace(convert(&self.changed(row, fields).with_key(key))))
            }
            Write::Put(fields) => Some(self.put(step, Shape::Row, row.with_key(key), fields)),
            Write::PutRead(fields) => {
                let shape = step.read.map(|read| read.shape).filter(|shape| !shape.sees_all());
                Some(self.put(step, shape.unwrap_or(Shape::Row), row.with_key(key), fields))
            }
            Write::Replace(fields) => Some(Action::Replace(convert(&self.changed(row, fields).with_key(key)))),
            Write::PutBack => {
                let Read { method, shape } = step.read.unwrap();
                Some(Action::Put(shape.round_trip(&row.with_member(key, self.task.number)), shape, Some(method)))
            }
            // Only a value that is stored can change its kind.
            Write::SetAsRead(field) if row.measure(*field) == 0 => None,
            Write::SetAsRead(field) => Some(Action::Update(vec![(
                field.name(),
                Change::SetAsRead(self.changed(row, &[*field]).value(*field)),
            )])),
            Write::Edit(edits) => {
                let change = |(field, edit): &(Field, Edit)| {
                    (field.attribute(self.task.number), self.change(step, &row, *field, *edit))
                };
                Some(Action::Update(edits.iter().map(change).collect()))
            }
            Write::Delete => Some(Action::Delete),
            // A row that a list lacks was not read, so the library would refuse its check.
            Write::Check if step.place == Place::AllLines && !exists => None,
            Write::Check => Some(Action::Check),
            Write::Nothing => None,
            Write::Refuse => return false,
        };
        let (conditions, on_false, is_sdk) = (step.conditions.clone(), step.on_false, step.is_sdk);
        self.effects.extend(action.map(|action| Effect::Write { key, action, conditions, on_false, is_sdk }));
        let name = format!("{key:?}");
        let due = FIRST_DUE + SignedDuration::from_secs(self.task.number.cast_signed());
        self.effects.extend(match notice {
            Notice::None => None,
            Notice::Emit => Some(Effect::Emit(note)),
            Notice::Schedule => Some(Effect::Schedule { name, due: Some(due), note }),
            Notice::ScheduleIn => Some(Effect::Schedule { name, due: None, note }),
            Notice::Cancel => Some(Effect::Cancel { name, about: note.about }),
        });
        self.carried = (self.carried + sum).rem_euclid(3);
        true
    }

    fn put(&self, step: &Step, shape: Shape, row: Row, fields: &[Field]) -> Action {
        // A type that writes a list creates no tags, so a list is always a set that was lost.
        let can_change = |field: &Field| (shape, *field) != (Shape::Plain, Field::Tags) || row.measure(Field::Tags) > 0;
        let fields = Vec::from_iter(fields.iter().copied().filter(can_change));
        let method = step.read.filter(|read| read.shape == shape && !step.is_sdk).map(|read| read.method);
        Action::Put(shape.round_trip(&self.changed(row, &fields).attributes()), shape, method)
    }

    fn changed(&self, mut row: Row, fields: &[Field]) -> Row {
        fields.iter().for_each(|field| row.change(*field, self.task.number, self.task.amount + self.carried));
        row
    }

    fn change(&self, step: &Step, row: &Row, field: Field, edit: Edit) -> Change {
        let cents = (self.task.amount + self.carried) * if field == Field::Balance { 10 } else { 100 };
        match edit {
            Edit::Set => Change::Set(self.changed(row.only(&step.looks_at), &[field]).value(field)),
            Edit::Add => Change::AddCents(cents),
            Edit::Subtract => Change::AddCents(-cents),
            Edit::Take => Change::Take(self.task.amount),
            Edit::Remove => Change::Remove,
        }
    }
}
