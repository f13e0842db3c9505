//! PromQL over the metrics of devices.
//!
//! | part | job |
//! |---|---|
//! | [`plan`] | parses an expression into a [`tree`] |
//! | [`times`] | the times at which each of its selectors is needed |
//! | [`read`] | the values that a selector needs |
//! | [`window`] | functions over ranges |
//! | [`eval`] | the rest: `functions`, `binary` operators and `aggregate`s |

pub mod aggregate;
mod binary;
pub mod eval;
mod functions;
pub mod plan;
pub mod read;
mod regex;
pub mod times;
pub mod tree;
pub mod window;
