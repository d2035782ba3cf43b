//! Erases the published events that an outbox keeps. An unpublished one stays, because its consumers still need it.

use aws_sdk_dynamodb::types::{AttributeValue, Delete, TransactWriteItem};
use oncebox::operations::StoredEvent;
use oncebox::operations::names::HEAD_KEY;

use super::{Eraser, Payload, Plan, Write};
use crate::failure::Failure;
use crate::tables::entity::{split, text};
use crate::tables::outbox::{id_of, is_published};

pub(super) struct KeptRow {
    table: String,
    pk: String,
    sk: String,
}

impl Eraser<'_> {
    pub(super) async fn find_rows(self, table: &str, plan: &mut Plan) -> Result<(), Failure> {
        let found = self.entity.rows(self.aws, table, usize::MAX, |row| {
            let [pk, sk, event_type] = ["pk", "sk", "event_type"].map(|name| text(&row, name).to_owned());
            plan.kinds.insert(split(&pk).0.to_owned());
            let id = StoredEvent::read(&row).map_or_else(|| sk.clone(), |event| id_of(&event));
            let payload = Payload { place: "outbox".to_owned(), id, event_type, ..Payload::default() };
            if is_published(&row) {
                // The key of a head has the entity's id too.
                let note = if sk == HEAD_KEY {
                    "no event, only the order of the last commit"
                } else {
                    "published; cannot be replayed any more"
                };
                let payload = Payload { note: note.to_owned(), ..payload };
                plan.writes.push((payload, Write::Row(KeptRow { table: table.to_owned(), pk, sk })));
            } else {
                let note = "not published yet, so erasing it would lose the event";
                let when = "after its events are published";
                plan.left.push(payload.left(note, self.again(when)));
            }
        });
        found.await.map(drop).map_err(Failure::of(format!("read the outbox {table}")))
    }

    pub(super) async fn delete_row(self, KeptRow { table, pk, sk }: &KeptRow) -> Result<(), Failure> {
        let action = format!("delete from {table}, which needs dynamodb:DeleteItem");
        let delete = Delete::builder()
            .table_name(table)
            .key("pk", AttributeValue::S(pk.clone()))
            .key("sk", AttributeValue::S(sk.clone()))
            // A person can have made the row unpublished again.
            .condition_expression("attribute_not_exists(pk) OR published_at > :zero")
            .expression_attribute_values(":zero", AttributeValue::N("0".to_owned()));
        let delete = TransactWriteItem::builder().delete(delete.build().map_err(Failure::of(&action))?).build();
        let token = self.aws.database.new_id().to_string();
        self.aws.database.store().transact(vec![delete], &token).await.map_err(Failure::of(action))
    }
}
