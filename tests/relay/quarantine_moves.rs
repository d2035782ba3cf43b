//! What the relay tells an operator about a rejected row whose move to quarantine was not confirmed.

use oncebox_testing::{Fault, Operation, number};
use oncebox_tests::Capture;

use crate::fixture::Fixture;

const STAYS: &str = "the event was not quarantined and stays in the outbox";
const UNKNOWN: &str = "it is unknown whether the event was quarantined or stays in the outbox";

fn one_rejected() -> Fixture {
    let fixture = Fixture::keeping_rows();
    fixture.reject("a-1", 1);
    fixture.write("Fifo", ["a-1"]);
    fixture
}

#[tokio::test(start_paused = true)]
async fn the_log_says_that_an_event_stays_in_the_outbox_only_if_that_is_certain() {
    for (fault, rows, said, not_said) in
        [(Fault::Rejected, 1, STAYS, UNKNOWN), (Fault::ResponseLost, 0, UNKNOWN, STAYS)]
    {
        let (logs, _guard) = Capture::start("error");
        let fixture = one_rejected();
        fixture.store.always(Operation::Transact, fault);
        assert_eq!((fixture.deliver().await.as_deref(), fixture.rows().len()), (Some("a-1"), rows));
        assert_eq!((logs.with_message(said).len(), logs.with_message(not_said).len()), (1, 0), "{}", logs.text());
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_was_published_in_the_meantime_is_not_reported_as_failed() {
    let (logs, _guard) = Capture::start("error");
    let fixture = one_rejected();
    let (memory, mut published) = (fixture.memory.clone(), fixture.row("Fifo", "a-1"));
    published.insert("published_at".to_owned(), number(1));
    fixture.store.before(Operation::Transact, || async move { memory.put_item("outbox", published) });
    assert_eq!((fixture.deliver().await, fixture.store.unused()), (None, 0));
    assert!(logs.with_message(STAYS).is_empty(), "{}", logs.text());
}
