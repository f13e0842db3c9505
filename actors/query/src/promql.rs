//! PromQL over values that the caller reads. `plan` parses an expression, `window` applies functions over ranges, and
//! `eval` the rest.

pub mod eval;
pub mod plan;
mod regex;
pub mod window;
