//! The `traceparent` of a request or a publish.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use millpond_core::trace::TraceContext;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Some(context) = TraceContext::parse(text) {
        assert_eq!(TraceContext::parse(&context.to_string()), Some(context));
    }
});
