//! Points at which a test build can crash or misbehave, and which do nothing without the feature `fault-injection`.

#[cfg(not(feature = "fault-injection"))]
pub(crate) fn point(_name: &str) {}

#[cfg(not(feature = "fault-injection"))]
pub(crate) fn panic_point(_name: &str) {}

#[cfg(feature = "fault-injection")]
pub use injected::{Hook, Sabotage, claim};
#[cfg(feature = "fault-injection")]
pub(crate) use injected::{panic_point, point};

#[cfg(feature = "fault-injection")]
mod injected {
    use std::collections::HashMap;
    use std::fs::OpenOptions;
    use std::path::PathBuf;
    use std::sync::{Arc, LazyLock, Mutex};

    use aws_sdk_dynamodb::types::TransactWriteItem;
    use aws_sdk_dynamodb::types::builders::ConditionCheckBuilder;
    use futures::future::BoxFuture;

    /// Called before each commit with the ARN of the queue and the receipt handle of the message.
    pub type Hook = Arc<dyn Fn([String; 2]) -> BoxFuture<'static, ()> + Send + Sync>;

    /// Makes a consumer misbehave on purpose.
    #[derive(Clone, Default, derive_more::Debug)]
    pub struct Sabotage {
        /// Ignores the inbox key, both before and in the transaction.
        pub no_inbox: bool,
        /// Called before each commit.
        #[debug(skip)]
        pub before_commit: Option<Hook>,
    }

    impl Sabotage {
        pub(crate) async fn before_commit(&self, actions: &mut [TransactWriteItem], message: [Option<&str>; 2]) {
            if let Some(hook) = &self.before_commit {
                hook(message.map(|text| text.unwrap_or_default().to_owned())).await;
            }
            // The inbox key is the first action.
            if self.no_inbox
                && let Some(put) = actions.first_mut().and_then(|action| action.put.as_mut())
            {
                put.condition_expression = None;
            }
        }

        /// Makes the check of the inbox key always true.
        pub(crate) fn weaken_check(&self, check: ConditionCheckBuilder) -> ConditionCheckBuilder {
            if self.no_inbox {
                check.condition_expression("attribute_not_exists(pk) OR attribute_exists(pk)")
            } else {
                check
            }
        }
    }

    struct Plan {
        every: u32,
        max: u32,
        passed: u32,
    }

    /// Reads `FAULTS`, a comma-separated list of `point:every:max`. The process aborts each time it has passed the
    /// point `every` times, and at most `max` times. `FAULT_DIR` has a file for each abort, because the count must
    /// survive the process.
    static PLANS: LazyLock<Mutex<HashMap<String, Plan>>> = LazyLock::new(|| {
        let text = std::env::var("FAULTS").unwrap_or_default();
        let plans = text.split(',').filter_map(|entry| {
            let mut parts = entry.trim().split(':');
            let name = parts.next()?.to_owned();
            let every = parts.next()?.parse().ok()?;
            let max = parts.next()?.parse().ok()?;
            Some((name, Plan { every, max, passed: 0 }))
        });
        Mutex::new(plans.collect())
    });

    /// Aborts the process, if `FAULTS` says so.
    pub(crate) fn point(name: &str) {
        if due(name) {
            tracing::warn!(point = name, "fault injected: the process aborts");
            std::process::abort();
        }
    }

    /// Panics, if `FAULTS` says so.
    #[allow(clippy::panic, reason = "its purpose")]
    pub(crate) fn panic_point(name: &str) {
        if due(name) {
            panic!("fault injected: {name}");
        }
    }

    fn due(name: &str) -> bool {
        let max = {
            let mut plans = crate::support::sync::lock(&PLANS);
            let Some(plan) = plans.get_mut(name) else { return false };
            plan.passed += 1;
            (plan.passed % plan.every.max(1) == 0).then_some(plan.max)
        };
        max.is_some_and(|max| claim(name, max))
    }

    /// Creates one of `max` files, or returns `false` if all exist.
    pub fn claim(name: &str, max: u32) -> bool {
        let Some(folder) = std::env::var_os("FAULT_DIR").map(PathBuf::from) else { return false };
        let function = std::env::var("AWS_LAMBDA_FUNCTION_NAME").unwrap_or_default();
        (0..max).any(|number| {
            let marker = folder.join(format!("{function}.{name}.{number}"));
            OpenOptions::new().write(true).create_new(true).open(marker).is_ok()
        })
    }
}
