//! The oracle: one node that never fails, and gets what a site has acknowledged, at the time of the acknowledgement.
//!
//! It needs no model of any feature. Every place is asked the [`questions`] about each site, and so is that node, in a
//! run of its own. The answers are [compared](comparison). A difference that is [`known`] does not fail the run.

pub mod comparison;
#[cfg(test)]
mod coverage;
pub mod known;
pub mod questions;

use bytes::Bytes;

use crate::{
    asking::{Keep, Question, Response},
    world::core::Instant,
};

/// What clients have noted for the oracle.
#[derive(Debug, Default)]
pub struct Notes {
    /// In the order of time.
    pub taken: Vec<Taken>,
    /// The nodes that may or may not have carried out a request, because their response did not arrive.
    pub uncertain: Vec<String>,
    pub answers: Vec<Answer>,
}

/// An input that a node has acknowledged.
#[derive(Clone, Debug, PartialEq)]
pub struct Taken {
    pub at: Instant,
    pub node: String,
    pub input: Input,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    Message {
        topic: String,
        payload: Bytes,
    },
    /// JSON lines, by HTTP.
    Events(Bytes),
    Request(Question, Option<Keep>),
}

/// What the unfailing node gets, and what it is asked.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Script {
    pub taken: Vec<Taken>,
    pub questions: Vec<questions::Asked>,
}

/// What one node has said about one site.
#[derive(Clone, Debug)]
pub struct Answer {
    pub node: String,
    /// The first node of that site.
    pub about: String,
    pub place: Place,
    pub asked: questions::Asked,
    pub response: Response,
}

/// Where a node is, seen from a site.
pub use crate::witness::plant::Vantage as Place;
