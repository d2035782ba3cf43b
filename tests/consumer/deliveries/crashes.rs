//! A message that stops the process takes no neighbour along.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use oncebox::time::Clock;
use oncebox_testing::{MemoryQueue, PausedClock, SqsBatch};

use crate::fixture::Does::{self, Hang, PaySlowly};
use crate::fixture::{Function, event_json};

/// Delivers the messages together for as long as any is left, at most `deliveries` times. A handler that hangs stands for
/// one that stops the process. Returns the function, the positions of the remaining messages, and the hours that passed.
async fn deliver(empty: SqsBatch, handlers: &[Does], deliveries: u32) -> (Function, Vec<usize>, i64) {
    fastrand::seed(1);
    let (clock, queue) = (PausedClock::start(), MemoryQueue::default());
    let function = Function::with(|builder| builder.queue(Arc::new(queue.clone())));
    let sent_at = clock.now();
    let receipt = |position: &usize| format!("receipt-of-{position}");
    let mut left: Vec<usize> = (0..handlers.len()).collect();
    for count in 1..=deliveries {
        // The messages with the shortest delay return first.
        let delays: HashMap<_, _> = queue.delays().into_iter().collect();
        let delay = |position: &usize| delays.get(&receipt(position)).copied().unwrap_or_default();
        let Some(shortest) = left.iter().map(delay).min() else { break };
        tokio::time::sleep(Duration::from_secs(shortest.into())).await;
        let due: Vec<usize> = left.iter().copied().filter(|position| delay(position) == shortest).collect();
        let batch = due.iter().fold(empty.clone(), |batch, position| {
            let id = position.to_string();
            batch.record(&id, &event_json(&id, "a", handlers[*position])).receive_count(count).sent_at(sent_at)
        });
        if let Ok(response) = tokio::time::timeout(Duration::from_secs(5), function.invoke(&batch.to_json())).await {
            assert!(response.unwrap().is_empty());
            left.retain(|position| !due.contains(position));
        }
        left.retain(|position| !queue.deleted().contains(&receipt(position)));
    }
    (function, left, clock.now().duration_since(sent_at).as_hours())
}

#[tokio::test(start_paused = true)]
async fn its_neighbours_leave_a_standard_queue_with_their_fourth_delivery() {
    let (function, left, _) = deliver(SqsBatch::standard("q"), &[PaySlowly, Hang, PaySlowly, PaySlowly], 4).await;
    assert_eq!((left, function.paid("a")), (vec![1], 3));
}

#[tokio::test(start_paused = true)]
async fn its_fifo_group_continues_soon_after_the_retry_window() {
    // The smallest `maxReceiveCount` that a consumer accepts.
    let deliveries = 265;
    let handlers = [PaySlowly, Hang, PaySlowly, Hang, PaySlowly];
    let (function, left, hours) = deliver(SqsBatch::fifo("q"), &handlers, deliveries).await;
    assert_eq!((left, function.paid("a")), (vec![], 3));
    assert!((48..55).contains(&hours), "{hours}");
    let quarantined = function.memory.items("quarantine");
    let text = |name: &str| quarantined.iter().map(|row| row[name].as_s().unwrap().as_str()).collect::<Vec<_>>();
    assert_eq!(text("message_id"), ["1", "3"]);
    assert!(text("detail").iter().all(|detail| detail.contains("stops the process")));
}
