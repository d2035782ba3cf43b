//! A program with its own `main` can spawn the library's futures.

use oncebox::consumer::Consumer;
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox::relay::{Relay, Sweeper};
use oncebox::time::Deadline;

fn is_send(_: impl Future + Send) {}

#[expect(dead_code, reason = "it only has to compile")]
fn the_public_futures_are_send(outbox: &Outbox, consumer: &Consumer, relay: &Relay, sweeper: &Sweeper, end: Deadline) {
    is_send(oncebox::aws::config());
    is_send(outbox.commit(Transaction::new()));
    is_send(outbox.run(async |_| Ok::<_, CommitError>((Transaction::new(), ()))));
    is_send(consumer.handle("", end));
    is_send(consumer.process("", end));
    is_send(consumer.dry_run([""], end));
    is_send(relay.handle("", end));
    is_send(sweeper.sweep(end));
}
