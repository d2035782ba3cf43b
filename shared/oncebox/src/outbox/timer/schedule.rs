//! Turns the change of a timer into actions of the caller's transaction.

use aws_sdk_dynamodb::types::{Delete, Put, TransactWriteItem};

use super::countdown::Countdowns;
use super::fired::{FiredTimer, MARK_PREFIX};
use super::row::key_of;
use crate::dynamodb::store::attributes::Attributes;
use crate::dynamodb::store::place::Place;
use crate::dynamodb::store::{Address, ItemId, check_size};
use crate::effect::TimerChange;
use crate::event::extensions::TIMER_SET_AT;
use crate::outbox::{Outbox, Row, names};
use crate::support::mistakes::Mistake;

impl Outbox {
    /// Returns the timer that an action sets or cancels, if it does.
    pub(crate) fn timer_at(&self, address: Address<'_>) -> Option<ItemId> {
        let is_mark = || address.attributes.string(names::PK).is_some_and(|key| key.starts_with(MARK_PREFIX));
        (address.table == self.timers.as_deref()? && !is_mark())
            .then(|| ItemId::new(address.table, &key_of(address.attributes)))
    }

    /// Adds the actions of the change, and returns the outbox row of an event that is due already. The error says what is
    /// wrong, without payload.
    pub(in crate::outbox) fn change_timer(
        &self,
        TimerChange { mut key, mut scheduled, is_second, is_unnamed }: TimerChange,
        table: &str,
        actions: &mut Vec<TransactWriteItem>,
        countdowns: &mut Countdowns,
    ) -> Result<Option<Row>, String> {
        if is_unnamed && let Some((_, event)) = &mut scheduled {
            key.name.clone_from(event.id.get_or_insert_with(|| self.database.new_id().to_string()));
        }
        let invalid = |problem: String| format!("a timer of {} {problem}", key.event_type);
        key.check().map_err(invalid)?;
        if is_second {
            Mistake::TimerReplaced.report(format_args!(
                "one transaction schedules two timers of {} with the same name for one aggregate, so only the last one would fire",
                key.event_type
            ));
        }
        let Some((due, mut event)) = scheduled else {
            let delete = Delete::builder().table_name(table).set_key(Some(key.item())).build();
            actions.push(TransactWriteItem::builder().delete(delete.map_err(|error| error.to_string())?).build());
            return Ok(None);
        };
        let (now, routes) = (self.database.now(), Some(&*self.routes));
        let mut fire = |row: Row| {
            let (row, fired) = FiredTimer::announce(&row, &key.item(), Place::of(table), routes, now)?;
            let fired = fired.put(&key.event_type, table, now).map_err(|error| error.to_string())?;
            actions.extend([fired, row.put(&self.table)?]);
            Ok(Some(row))
        };
        let Some(time) = due.time(now).map_err(invalid)? else { return fire(self.add_event(event)?.0) };
        if time <= now {
            let event = event.extension(TIMER_SET_AT, now.to_string());
            // The row is left to the relay. Lambda would stop a timer that catches up through SNS and SQS alone, as a loop.
            let row = self.checked_row(event, self.database.new_id().to_string(), time)?;
            return fire(Row { created_at: now.as_millisecond(), ..row });
        }
        let event_id = event.id.get_or_insert_with(|| self.database.new_id().to_string()).clone();
        let row = Row { created_at: now.as_millisecond(), ..self.checked_row(event, event_id.clone(), time)? };
        // With a long key, the outbox row is the larger of the two.
        check_size(&[row.put(&self.table)?])?;
        // The event needs room for the extension that it gets when it fires.
        FiredTimer::announce(&row, &key.item(), Place::longest(table), routes, time)?;
        let due_at = time.as_millisecond() + i64::from(time.subsec_nanosecond() % 1_000_000 > 0);
        let put = Put::builder().table_name(table).set_item(Some(key.row(&row, &event_id, due_at))).build();
        let put = put.map_err(|error| error.to_string())?;
        if due.is_duration() {
            countdowns.add(put.clone());
        }
        actions.push(TransactWriteItem::builder().put(put).build());
        Ok(None)
    }
}
