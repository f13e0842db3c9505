//! What a site lets another one have of its records: a policy selects them, and masks change them.

pub mod mask;
pub mod policy;
