use std::future::Future;
use std::time::Duration;

/// Makes a call that takes `before` ms to arrive and whose response takes `after` ms, even if the caller stops waiting.
///
/// # Panics
/// Panics if the call does.
pub async fn on_its_way<T: Send + 'static>(
    before: u64,
    after: u64,
    call: impl Future<Output = T> + Send + 'static,
) -> T {
    if before + after == 0 {
        return call.await;
    }
    let task = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(before)).await;
        let response = call.await;
        tokio::time::sleep(Duration::from_millis(after)).await;
        response
    });
    match task.await {
        Ok(response) => response,
        Err(failed) => std::panic::resume_unwind(failed.into_panic()),
    }
}
