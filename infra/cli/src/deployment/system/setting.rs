//! The environment variables of a function that the tool reads. Others can be secret.

use std::fmt::{self, Display};

macro_rules! settings {
    ($($variant:ident = $name:literal,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Setting {
            $($variant,)*
        }

        impl Setting {
            const ALL: &[Self] = &[$(Self::$variant,)*];

            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

settings! {
    ConsumedSources = "CONSUMED_SOURCES",
    ConsumerName = "CONSUMER_NAME",
    DlqRetentionDays = "DLQ_RETENTION_DAYS",
    EventSource = "EVENT_SOURCE",
    Format1InboxTable = "FORMAT_1_INBOX_TABLE",
    InboxLayout = "INBOX_LAYOUT",
    InboxPartitionKey = "INBOX_PARTITION_KEY",
    InboxSortKey = "INBOX_SORT_KEY",
    InboxTable = "INBOX_TABLE",
    InboxTtlAttribute = "INBOX_TTL_ATTRIBUTE",
    InboxWindowDays = "INBOX_WINDOW_DAYS",
    MaxReceiveCount = "MAX_RECEIVE_COUNT",
    MetricsNamespace = "METRICS_NAMESPACE",
    OutboxFormat = "OUTBOX_FORMAT",
    OutboxKeepDays = "OUTBOX_KEEP_DAYS",
    OutboxTable = "OUTBOX_TABLE",
    PendingCallsTable = "PENDING_CALLS_TABLE",
    QuarantineTable = "QUARANTINE_TABLE",
    QuarantineWindowDays = "QUARANTINE_WINDOW_DAYS",
    QueueRetentionDays = "QUEUE_RETENTION_DAYS",
    RemoteTable = "REMOTE_TABLE",
    ReplayWindowDays = "REPLAY_WINDOW_DAYS",
    RestoreSpan = "RESTORE_SPAN",
    RetryHours = "RETRY_HOURS",
    Routes = "ROUTES",
    SnsRetryDays = "SNS_RETRY_DAYS",
    Sweep = "SWEEP",
    SweepAfterSeconds = "SWEEP_AFTER_SECONDS",
    TimersTable = "TIMERS_TABLE",
}

impl Setting {
    /// The settings that name a table of oncebox.
    pub(crate) const ALL_TABLES: [Self; 5] =
        [Self::OutboxTable, Self::InboxTable, Self::QuarantineTable, Self::PendingCallsTable, Self::TimersTable];

    pub(super) fn is_known(name: &str) -> bool {
        Self::ALL.iter().any(|setting| setting.name() == name)
    }
}

impl Display for Setting {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}
