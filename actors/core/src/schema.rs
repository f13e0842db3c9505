//! Schemas: what devices of a type may send.

pub mod compatibility;
pub mod importance;
mod index;
pub mod pattern;
pub mod spec;
pub mod template;

pub use compatibility::compatible;
pub use importance::{Importance, Importances};
pub use index::TypeIndex;
pub use pattern::Pattern;
pub use spec::{DeviceTypeSpec, MetricSpec, SchemaSpec};
