//! W3C trace context: the `traceparent` that events carry.

use std::fmt;

use uuid::Uuid;

/// A span in a trace, in the format of [W3C Trace Context](https://www.w3.org/TR/trace-context/), which needs no
/// tracing backend.
///
/// # Examples
/// ```
/// use oncebox::event::TraceContext;
///
/// let producer = TraceContext::parse("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01").unwrap();
/// let consumer = TraceContext::new_span(Some(&producer), uuid::Uuid::from_u128(42));
/// assert_eq!(consumer.trace_id(), "4bf92f3577b34da6a3ce929d0e0e4736");
/// assert_ne!(consumer.span_id(), producer.span_id());
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TraceContext {
    pub(super) trace: u128,
    pub(super) span: u64,
    pub(super) flags: u8,
}

/// The flags of version 00: sampled, and random trace id.
const KNOWN_FLAGS: u8 = 0b11;

impl TraceContext {
    /// Parses a `traceparent`, or returns `None` if it is invalid, because a broken trace must not stop an event.
    #[must_use]
    pub fn parse(traceparent: &str) -> Option<Self> {
        let mut fields = traceparent.splitn(5, '-');
        let version = hex(fields.next()?, 2)?;
        let trace = hex(fields.next()?, 32)?;
        let span = hex(fields.next()?, 16)?;
        let flags = hex(fields.next()?, 2)?;
        // Only later versions can have more fields.
        if version == 0xff || (version == 0 && fields.next().is_some()) {
            return None;
        }
        Self::new(trace, u64::try_from(span).ok()?, u8::try_from(flags).ok()?)
    }

    /// Parses an X-Ray header, such as `Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1`, or
    /// returns `None` if root or parent is missing.
    #[must_use]
    pub fn parse_xray(header: &str) -> Option<Self> {
        let field = |name: &str| {
            let mut fields = header.split(';').filter_map(|field| field.trim().split_once('='));
            fields.find(|(key, _)| *key == name).map(|(_, value)| value)
        };
        let (seconds, rest) = field("Root")?.strip_prefix("1-")?.split_once('-')?;
        let trace = (hex(seconds, 8)? << 96) | hex(rest, 24)?;
        let span = u64::try_from(hex(field("Parent")?, 16)?).ok()?;
        Self::new(trace, span, u8::from(field("Sampled") == Some("1")))
    }

    /// Creates a span below `parent`, or the first span of a new trace, from the new UUID `id`.
    #[must_use]
    pub fn new_span(parent: Option<&Self>, id: Uuid) -> Self {
        // The second half of a UUID is random and never zero, because it contains the variant.
        let span = id.as_u64_pair().1;
        parent.map_or(Self { trace: id.as_u128(), span, flags: 0 }, |parent| Self { span, ..*parent })
    }

    /// Returns the trace id: 32 hexadecimal digits.
    #[must_use]
    pub fn trace_id(&self) -> String {
        hex::encode(self.trace.to_be_bytes())
    }

    /// Returns the span id: 16 hexadecimal digits.
    #[must_use]
    pub fn span_id(&self) -> String {
        hex::encode(self.span.to_be_bytes())
    }

    pub(super) fn new(trace: u128, span: u64, flags: u8) -> Option<Self> {
        (trace != 0 && span != 0).then_some(Self { trace, span, flags: flags & KNOWN_FLAGS })
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.trace, self.span, self.flags)
    }
}

/// Parses exactly `digits` lower-case hexadecimal digits.
fn hex(text: &str, digits: usize) -> Option<u128> {
    let plain = text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    plain.then(|| u128::from_str_radix(text, 16).ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn a_parsed_context_is_written_unchanged() {
        assert_eq!(TraceContext::parse(GOOD).unwrap().to_string(), GOOD);
    }

    #[test]
    fn unknown_fields_of_later_versions_are_ignored() {
        let later = GOOD.replacen("00", "cc", 1).replace("-01", "-ff") + "-what-the-future-brings";
        assert_eq!(TraceContext::parse(&later).unwrap().to_string(), GOOD.replace("-01", "-03"));
    }

    #[test]
    fn invalid_contexts_are_rejected() {
        let swaps = [
            ("00-4bf9", "ff-4bf9"),
            ("4bf92f3577b34da6a3ce929d0e0e4736", "00000000000000000000000000000000"),
            ("00f067aa0ba902b7", "0000000000000000"),
            ("4bf9", "4BF9"),
            ("4bf9", "+bf9"),
            ("4bf9", "4bf"),
            ("4bf9", "é4f"),
            ("-01", "-1"),
            ("-01", "-01-"),
            ("-01", "-0g"),
            ("-01", ""),
            ("00-", " 00-"),
        ];
        for (old, new) in swaps {
            let odd = GOOD.replace(old, new);
            assert_eq!(TraceContext::parse(&odd), None, "{odd}");
        }
        for odd in ["", "-", "----", "00", "\u{0}"] {
            assert_eq!(TraceContext::parse(odd), None, "{odd}");
        }
    }

    #[test]
    fn an_x_ray_root_becomes_the_trace_id() {
        let header = "Self=1-0-0; Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1;Lineage=a";
        let context = TraceContext::parse_xray(header).unwrap();
        assert_eq!(context.to_string(), "00-5759e988bd862e3fe1be46a994272793-53995c3f42cd8ad8-01");
        for odd in ["", "Root=1-5759e988-bd86;Parent=53995c3f42cd8ad8", "Root=2-5759e988-bd862e3fe1be46a994272793"] {
            assert_eq!(TraceContext::parse_xray(odd), None, "{odd}");
        }
    }

    #[test]
    fn a_child_keeps_the_trace_and_the_flags_of_its_parent() {
        let (one, other) = (Uuid::from_u128(1 << 64 | 7), Uuid::from_u128(2 << 64 | 8));
        let (first, second) = (TraceContext::new_span(None, one), TraceContext::new_span(None, other));
        assert_ne!(first.trace_id(), second.trace_id());
        assert_eq!(TraceContext::parse(&first.to_string()), Some(first));
        let parent = TraceContext::parse(GOOD).unwrap();
        let child = TraceContext::new_span(Some(&parent), one);
        assert_eq!((child.trace, child.flags), (parent.trace, parent.flags));
        assert_ne!(child.span, parent.span);
    }
}
