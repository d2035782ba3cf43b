//! Naive designs, each with one well-known mistake. The audit must catch every one.

use crate::claims::Flaw;
use crate::topology::Subscriber;

/// A part of the system with a mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// The naive relay and consumer without a mistake, which must pass.
    Control,
    /// The API writes the order, then publishes.
    DualWrite,
    /// The consumer looks for the key, writes the effect, then the key.
    CheckThenInsert,
    /// The consumer deletes the message before it writes the effect.
    AcknowledgeFirst,
    /// The consumer stores the key in another system, then writes the effect.
    KeyElsewhereBefore,
    /// The consumer writes the effect, then stores the key in another system.
    KeyElsewhereAfter,
    /// Two consumers share the keys.
    SharedKey,
    /// The key is the content of the event.
    PayloadHash,
    /// The key is the id of the SQS message.
    MessageId,
    /// The consumer forgets its keys after a minute.
    ShortRetention,
    /// The consumer keeps its keys in the item, one set for each month (here a minute), and looks only into the latest.
    CurrentMonth,
    /// Only the changed item remembers an event, although handlers change and other code replaces the item.
    IdsOnlyInItem,
    /// The consumer acknowledges an event whose handler was rolled back.
    AcknowledgeUnhandled,
    /// The client of a provider without idempotency keys retries a failed call itself.
    ClientRetries,
    /// The consumer writes the latest state without comparing versions.
    NoVersion,
    /// The event's id is its position in the stream.
    StreamPosition,
    /// The relay creates an id each time it publishes.
    MintedId,
    /// The relay polls for rows that are newer than the last one.
    Watermark,
    /// The relay deletes the row, then publishes.
    MarkFirst,
    /// The relay reads the data of the event when it publishes.
    LatePayload,
    /// The relay has no quarantine for rows that a topic rejects.
    PoisonBlocks,
    /// A run fires the timers of its whole minute at once.
    FireAhead,
    /// Each scheduling has a name of its own, so that no later one replaces it.
    NewTimerEachTime,
    /// A run deletes the timer, then writes its event. It stops in between for one of ten.
    DeleteTimerFirst,
    /// A consumer drops the event of a timer by its reads alone.
    UncheckedDrop,
    /// No other consumer finds the mark of a claim.
    NoMark,
    /// A handler sets its timer again even if that was cancelled.
    BlindRepeat,
    /// A handler sets its timer again even if another commit has set it.
    ReplacesNewer,
    /// A handler cancels its timer even if another commit has set it.
    CancelsNewer,
    /// A fired row keeps the attributes by which a run recognises a waiting one.
    FiredRowWaits,
    /// A restore takes the inbox back too, so that nothing remembers what has left the service.
    NoReceipts,
    /// A final discard checks the inbox and removes the message, but writes no row.
    DiscardWithoutRow,
    /// A final discard reports its preview, although the function has then refused to write.
    DiscardTrustsPreview,
    /// A final discard removes the message before the function has written the row.
    DiscardRemovesFirst,
    /// A commit puts no head, so the relay has only the records of the rows and their sequences.
    NoHead,
    /// The relay takes a row for published if a consistent read misses it.
    PlainRead,
    /// The sweeper publishes the rows of a head after 5 minutes, although only the relay can learn their order.
    EagerSweeper,
}

impl Mutant {
    /// All mutants with a mistake.
    pub const ALL: [Self; 36] = [
        Self::DualWrite,
        Self::CheckThenInsert,
        Self::AcknowledgeFirst,
        Self::KeyElsewhereBefore,
        Self::KeyElsewhereAfter,
        Self::SharedKey,
        Self::PayloadHash,
        Self::MessageId,
        Self::ShortRetention,
        Self::CurrentMonth,
        Self::IdsOnlyInItem,
        Self::AcknowledgeUnhandled,
        Self::ClientRetries,
        Self::NoVersion,
        Self::StreamPosition,
        Self::MintedId,
        Self::Watermark,
        Self::MarkFirst,
        Self::LatePayload,
        Self::PoisonBlocks,
        Self::FireAhead,
        Self::NewTimerEachTime,
        Self::DeleteTimerFirst,
        Self::UncheckedDrop,
        Self::NoMark,
        Self::BlindRepeat,
        Self::ReplacesNewer,
        Self::CancelsNewer,
        Self::FiredRowWaits,
        Self::NoReceipts,
        Self::DiscardWithoutRow,
        Self::DiscardTrustsPreview,
        Self::DiscardRemovesFirst,
        Self::NoHead,
        Self::PlainRead,
        Self::EagerSweeper,
    ];

    /// Returns the name, whether the relay is replaced, and the consumers that are replaced.
    fn parts(self) -> (&'static str, bool, &'static [Subscriber]) {
        use Subscriber::{Archive, Status};
        match self {
            Self::Control => ("control", true, &[Archive, Status]),
            Self::DualWrite => ("dual-write", false, &[]),
            Self::CheckThenInsert => ("check-then-insert", false, &[Archive]),
            Self::AcknowledgeFirst => ("acknowledge-first", false, &[Archive]),
            Self::KeyElsewhereBefore => ("key-elsewhere-before", false, &[Archive]),
            Self::KeyElsewhereAfter => ("key-elsewhere-after", false, &[Archive]),
            Self::SharedKey => ("shared-key", false, &[Archive, Status]),
            Self::PayloadHash => ("payload-hash", false, &[Archive]),
            Self::MessageId => ("message-id", false, &[Archive]),
            Self::ShortRetention => ("short-retention", false, &[Archive]),
            Self::CurrentMonth => ("current-month", false, &[Archive]),
            Self::IdsOnlyInItem => ("ids-only-in-item", false, &[]),
            Self::AcknowledgeUnhandled => ("acknowledge-unhandled", false, &[]),
            Self::ClientRetries => ("client-retries", false, &[]),
            Self::NoVersion => ("no-version", false, &[Status]),
            Self::StreamPosition => ("stream-position", true, &[]),
            Self::MintedId => ("minted-id", true, &[]),
            Self::Watermark => ("watermark", true, &[]),
            Self::MarkFirst => ("mark-first", true, &[]),
            Self::LatePayload => ("late-payload", true, &[]),
            Self::PoisonBlocks => ("poison-blocks", true, &[]),
            Self::FireAhead => ("fire-ahead", false, &[]),
            Self::NewTimerEachTime => ("new-timer-each-time", false, &[]),
            Self::DeleteTimerFirst => ("delete-timer-first", false, &[]),
            Self::UncheckedDrop => ("unchecked-drop", false, &[]),
            Self::NoMark => ("no-mark", false, &[]),
            Self::BlindRepeat => ("blind-repeat", false, &[]),
            Self::ReplacesNewer => ("replaces-newer", false, &[]),
            Self::CancelsNewer => ("cancels-newer", false, &[]),
            Self::FiredRowWaits => ("fired-row-waits", false, &[]),
            Self::NoReceipts => ("no-receipts", false, &[]),
            Self::DiscardWithoutRow => ("discard-without-row", false, &[]),
            Self::DiscardTrustsPreview => ("discard-trusts-preview", false, &[]),
            Self::DiscardRemovesFirst => ("discard-removes-first", false, &[]),
            Self::NoHead => ("no-head", false, &[]),
            Self::PlainRead => ("plain-read", false, &[]),
            Self::EagerSweeper => ("eager-sweeper", false, &[]),
        }
    }

    /// Returns the name for the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.parts().0
    }

    /// Returns the mutant with this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mutant| mutant.name() == name)
    }

    /// Returns its mistake in the claim of a timer's event.
    pub(crate) fn flaw(self) -> Option<Flaw> {
        match self {
            Self::UncheckedDrop => Some(Flaw::UncheckedDrop),
            Self::NoMark => Some(Flaw::NoMark),
            Self::BlindRepeat => Some(Flaw::BlindRepeat),
            Self::ReplacesNewer => Some(Flaw::ReplacesNewer),
            Self::CancelsNewer => Some(Flaw::CancelsNewer),
            Self::FiredRowWaits => Some(Flaw::FiredRowWaits),
            _ => None,
        }
    }

    pub(crate) fn concerns_timers(self) -> bool {
        matches!(self, Self::FireAhead | Self::NewTimerEachTime | Self::DeleteTimerFirst | Self::NoReceipts)
    }

    pub(crate) fn concerns_discards(self) -> bool {
        matches!(self, Self::DiscardWithoutRow | Self::DiscardTrustsPreview | Self::DiscardRemovesFirst)
    }

    pub(crate) fn concerns_order(self) -> bool {
        matches!(self, Self::NoHead | Self::PlainRead | Self::EagerSweeper)
    }

    pub(crate) fn replaces_producer(self) -> bool {
        self == Self::DualWrite
    }

    pub(crate) fn replaces_relay(self) -> bool {
        self.parts().1
    }

    pub(crate) fn replaces_consumer(self, subscriber: Subscriber) -> bool {
        self.parts().2.contains(&subscriber)
    }
}
