//! PromQL over values that the caller reads.
//!
//! | part | job |
//! |---|---|
//! | [`plan`] | parses an expression into a [`tree`] |
//! | [`times`] | the times at which each of its selectors is needed |
//! | [`window`] | functions over ranges |
//! | [`eval`] | the rest: `functions`, `binary` operators and `aggregate`s |

mod aggregate;
mod binary;
pub mod eval;
mod functions;
pub mod plan;
mod regex;
pub mod times;
pub mod tree;
pub mod window;
