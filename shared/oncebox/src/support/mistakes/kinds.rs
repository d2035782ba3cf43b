//! The mistakes that a function reports: code that runs without an error, and is probably wrong. One that would do harm
//! [stops](super::stop) its run, and any other is a warning. An alarm reports harm that no stop could prevent.
//!
//! A name is permanent, because users allow a mistake by it. Each has a row in `docs/troubleshooting.md`.

macro_rules! mistakes {
    ($($variant:ident = $name:literal, $severity:ident, $remedy:literal;)*) => {
        /// A kind of mistake. [`report`](Self::report) tells its author.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Mistake {
            $($variant,)*
        }

        impl Mistake {
            pub(super) const ALL: &[Self] = &[$(Self::$variant,)*];

            pub(super) fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            pub(super) fn severity(self) -> Severity {
                match self {
                    $(Self::$variant => Severity::$severity,)*
                }
            }

            /// Returns what to write instead.
            pub(crate) fn remedy(self) -> &'static str {
                match self {
                    $(Self::$variant => $remedy,)*
                }
            }
        }
    };
}

/// What follows from a mistake.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Severity {
    /// Nothing is written or sent, and the alarm fires.
    Stop,
    /// The run goes on, because a stop would not help, but the alarm fires.
    Alarm,
    /// It does no harm, or a stop would prevent none. It is logged and fails a strict test, but raises no alarm.
    Warning,
}

mistakes! {
    // Reads.
    UncheckedRead = "unchecked-read", Stop,
        "If the data may be out of date at the commit, read it through table.unchecked().";
    ReadOutsideClosure = "read-outside-closure", Stop,
        "Move the read into the closure of commit.run or outbox.run, which runs again if the data changes. Repeat it in each \
         closure whose commit depends on it.";
    ReadBeforeCall = "read-before-call", Stop,
        "Decide first, then call: commit the decision with an event, and let the handler of that event make the call, as \
         docs/how-to/http-calls.md#decide-first-then-call shows. Read through table.unchecked() only if the data decides nothing, \
         such as an address, or if it only withdraws the call, as docs/how-to/http-calls.md#withdraw-a-call shows.";
    TooManyChecks = "too-many-checks", Stop,
        "Read fewer items, or read those that may be out of date at the commit through table.unchecked().";

    // Writes.
    WriteInHandler = "write-in-handler", Stop,
        "Return the write with .apply(…), or the event with .emit(…), in the Effects or the Transaction. For any other request, \
         let a handler return a ClientCall, as docs/how-to/http-calls.md#call-an-sdk shows.";
    GuardDropped = "guard-dropped", Stop,
        "Read the item into a struct with fewer fields, write less in one transaction, and use one Table for the read and \
         the write.";
    GuardKeepsFailing = "guard-keeps-failing", Warning,
        "Read the item into a struct without these fields. If the code only reads the item, \
         and it may be out of date at the commit, read it through table.unchecked().";
    UnguardedPut = "unguarded-put", Stop,
        "Read the item into the type that you put, with the Reads of this commit. To create an item, use table.insert(…). To change \
         some attributes, use table.item(key), and to overwrite the whole item on purpose, table.replace(…).";
    PutChangesType = "put-changes-type", Stop,
        "Change the value that was read, and pass it to table.put(…), which keeps the stored kinds. Or change a number with add, \
         or choose the kind with set and an AttributeValue.";
    PutErasesAttribute = "put-erases-attribute", Stop,
        "To erase what the type lacks on purpose, as for a tombstone, use table.replace(…).";
    PutInheritsField = "put-inherits-field", Stop,
        "Give that struct a last field #[serde(flatten)] rest: Rest, which an edit keeps and a new value lacks. If the struct skips \
         the field when it is serialised, store it plainly, and use another struct for responses.";
    KeyRespelled = "key-respelled", Stop,
        "Keep the key as a String, and write it as it was read. To move the row, delete its old key in the same commit.";
    PathTakenAsName = "path-taken-as-name", Stop,
        "Read the item, change the nested field, and put it. Or use the SDK's Update with one placeholder for each part of the path.";
    MisspelledAttribute = "misspelled-attribute", Stop,
        "Use the stored name, or change the field and put the struct.";
    ArgumentIgnored = "argument-ignored", Stop,
        "Correct or remove the call that has no effect.";
    ComparesMissingAttribute = "compares-missing-attribute", Stop,
        "Read the item into a struct, and compare in Rust instead. With #[serde(default)], a missing counter is 0. With an \
         Option, None is older than every value: if stored < Some(new) { … }. To reject such an item on purpose, add if_some.";
    MisplacedFloor = "misplaced-floor", Stop,
        "Put leaving_at_least(0) directly after the subtraction. If that number may become negative, give it a lower floor.";
    NumberComparedAsText = "number-compared-as-text", Stop,
        "Read the item into a struct, and compare in Rust. A condition can order numbers, decimal types, times in UTC, and \
         strings whose order is that of their text.";
    UpsertAttributesDiffer = "upsert-attributes-differ", Warning,
        "Let every event set the same attributes, or give each event type an item of its own.";

    // Events and timers.
    TimerReplaced = "timer-replaced", Stop,
        "Give each timer of an entity a name of its own.";
    TimerLeftOut = "timer-left-out", Alarm,
        "Check that the entity still has a timer that is due. Let the tick's handler set the next tick and emit the work, as \
         docs/how-to/timers.md#repeat-a-timer shows.";
    AttributeDropped = "attribute-dropped", Stop,
        "Give the emitted event fewer message attributes of its own.";

    // Decoders.
    DecoderSkipped = "decoder-skipped", Stop,
        "If the decoder's id identifies the event, claim such messages with .when(…). If the CloudEvent's id does, give the \
         decoder a .when(…) that only its own messages meet.";
    DecoderFieldMissing = "decoder-field-missing", Stop,
        "Correct the pointer.";
    PartnerSource = "partner-source", Stop,
        "Name one source for all destinations, with .source(decode::constant(…)). If the consumer has applied such events \
         before, use the whole source that they have, such as \"aws.partner/stripe.com/ed_1\", so that their copies stay duplicates.";

    // Calls.
    SecretInHeader = "secret-in-header", Stop,
        "Return the header from the provider's .credentials(…), whose headers are never stored. If it has no secret, name it in \
         the request's .not_secret(…).";
    SecretInQuery = "secret-in-query", Stop,
        "Add the parameter with the provider's .secret_query(…), which is never stored. If it has no secret, name it in the \
         request's .not_secret(…).";
    HeaderNotKept = "header-not-kept", Stop,
        "Name the header in .keep_headers([…]) of the call, which keeps up to 8 headers with 8 KiB in all.";
    BodyCut = "body-cut", Stop,
        "Increase .max_response_bytes(…) of the call, up to 128 KiB, or ask the provider for less.";
    CallSettingIgnored = "call-setting-ignored", Stop,
        "That part of the call would have no effect.";

    // Requests of an API.
    ResponseNotStored = "response-not-stored", Warning,
        "If it has a secret, confirm that with .never_store_response() of Commit or IdempotentRequest. If it never has one, call \
         .always_store_response().";
    CommitWithoutKey = "commit-without-key", Stop,
        "In a route, take Commit, and return the transaction from the closure of commit.run. If clients send no \
         Idempotency-Key, call commit.key_optional() first. In env.producer, call .safe_to_repeat() on a transaction that inserts an id \
         from the input. Otherwise, add .idempotent(IdempotentRequest::once(name, key)) to it, or pass that key to \
         outbox.run_idempotent. Let the key name the operation, such as invoice/2027-01, and set the template's IdempotentApi to \
         that name. If a repeat does no harm, as for the renewal of a session, .safe_to_repeat() is enough too.";
    KeyInClosure = "key-in-closure", Stop,
        "Pass the key to outbox.run_idempotent, which recognises a repeat whatever the closure decides. In commit.run, remove \
         it, and let the client send it as the Idempotency-Key.";

    // Wiring.
    SettingIgnored = "setting-ignored", Stop,
        "The value would have no effect.";
}
