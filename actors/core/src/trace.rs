//! The position of a span in its trace, as in W3C Trace Context.

use std::fmt;

use hex::FromHex;
use serde::{Deserialize, Serialize};

/// Name of the HTTP header and of the MQTT user property.
pub const TRACEPARENT: &str = "traceparent";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceContext {
    pub trace_id: [u8; 16],
    pub span_id: [u8; 8],
    /// Whether the sender records this trace.
    pub sampled: bool,
}

impl TraceContext {
    /// Reads a `traceparent`; `None` when it is malformed.
    pub fn parse(text: &str) -> Option<TraceContext> {
        let mut fields = text.trim().split('-');
        let [version]: [u8; 1] = FromHex::from_hex(fields.next()?).ok()?;
        let trace_id: [u8; 16] = FromHex::from_hex(fields.next()?).ok()?;
        let span_id: [u8; 8] = FromHex::from_hex(fields.next()?).ok()?;
        let [flags]: [u8; 1] = FromHex::from_hex(fields.next()?).ok()?;
        // Later versions may add fields.
        let is_known = version != 0xff && (version > 0 || fields.next().is_none());
        let context = TraceContext { trace_id, span_id, sampled: flags & 1 == 1 };
        (is_known && trace_id != [0; 16] && span_id != [0; 8]).then_some(context)
    }

    pub fn trace_hex(&self) -> String {
        hex::encode(self.trace_id)
    }

    pub fn span_hex(&self) -> String {
        hex::encode(self.span_id)
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{}-{}-0{}", self.trace_hex(), self.span_hex(), u8::from(self.sampled))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_complete_parents_are_read() {
        let (trace, span) = ("1f".repeat(16), "2e".repeat(8));
        let sampled = |text: String| TraceContext::parse(&text).map(|context| context.sampled);
        assert_eq!(sampled(format!("00-{trace}-{span}-03")), Some(true));
        assert_eq!(sampled(format!(" 01-{trace}-{span}-02-more")), Some(false));
        assert_eq!(sampled(format!("00-{trace}-{span}-01-more")), None);
        assert_eq!(sampled(format!("ff-{trace}-{span}-01")), None);
        assert_eq!(sampled(format!("00-{trace}-{span}-+1")), None);
        assert_eq!(sampled(format!("00-{trace}-{:016}-01", 0)), None);
        assert_eq!(sampled(format!("00-{span}-{span}-01")), None);
    }

    proptest! {
        #[test]
        fn a_context_is_read_as_it_was_written(trace in 1u128.., span in 1u64.., sampled: bool, at in 0usize..55, odd in "[g-zä€]") {
            let context = TraceContext { trace_id: trace.to_be_bytes(), span_id: span.to_be_bytes(), sampled };
            let mut text = context.to_string();
            prop_assert_eq!(TraceContext::parse(&text), Some(context));
            text.replace_range(at..=at, &odd);
            prop_assert_eq!(TraceContext::parse(&text), None);
        }
    }
}
