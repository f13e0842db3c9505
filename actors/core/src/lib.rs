//! The decisions of a Millpond node. Everything here is a plain value or a plain state machine: time, input and stored
//! state are arguments, and effects are return values. There is no runtime, clock, disk, network or randomness.

pub mod admission;
pub mod age;
pub mod alert;
pub mod backoff;
pub mod batch;
pub mod block;
pub mod budget;
pub mod calendar;
pub mod clock;
pub mod compressed;
pub mod dead_letter;
pub mod definitions;
pub mod disk;
pub mod downsample;
pub mod exclusions;
pub mod expr;
pub mod ids;
pub mod learned;
pub mod limits;
pub mod map;
pub mod noise;
pub mod planted;
pub mod problem;
pub mod quality;
pub mod ranges;
pub mod record;
pub mod replay;
pub mod rule;
pub mod sampling;
pub mod schema;
mod simd;
pub mod summary;
pub mod time;
pub mod trace;
pub mod value;
pub mod window;
