//! The oracle: one node that never fails, and gets what a site has acknowledged, at the time of the acknowledgement.
//!
//! The oracle needs no model of any feature. Every place is asked the [`questions`] about each site, and so is that node,
//! in a run of its own. The answers are [compared](comparison). Where the [`input`] of an answer is not known, no node can
//! get the same, and the places are compared with each other.

pub mod comparison;
#[cfg(test)]
mod coverage;
pub mod input;
pub mod questions;

use bytes::Bytes;

use crate::{
    asking::{Keep, Question, Response},
    world::core::Instant,
};

/// What clients have noted for the oracle.
#[derive(Debug, Default)]
pub struct Notes {
    /// The scenario has the oracle. Otherwise no input is noted, because a long run has too much.
    pub is_wanted: bool,
    /// In the order of time.
    pub taken: Vec<Taken>,
    pub uncertain: Vec<Uncertain>,
    pub answers: Vec<Answer>,
}

/// A request that a node may or may not have carried out, or that the unfailing node cannot repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uncertain {
    pub node: String,
    /// The only device that it changes.
    pub device: Option<String>,
}

/// What a response says about the effect of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Taken,
    Refused,
    Unknown,
}

impl Effect {
    pub fn of(response: &Response) -> Effect {
        match response {
            // Status 422 says that events are stored as dead letters.
            Response::Given(_) | Response::Refused { status: 422, .. } => Effect::Taken,
            Response::None(_) | Response::Refused { status: 500.., .. } => Effect::Unknown,
            Response::Refused { .. } | Response::NothingFound | Response::Unreached(_) => Effect::Refused,
        }
    }
}

impl Notes {
    pub fn note_taken(&mut self, at: Instant, node: &str, input: Input) {
        if self.is_wanted {
            self.taken.push(Taken { at, node: node.to_owned(), input });
        }
    }

    /// `input` is the same request in the form in which it is repeated.
    pub fn note_request(&mut self, at: Instant, node: &str, request: &Question, response: &Response, input: Input) {
        match Effect::of(response) {
            Effect::Taken if is_dated_on_arrival(request) => self.note_uncertain(node, request),
            Effect::Taken => self.note_taken(at, node, input),
            Effect::Unknown => self.note_uncertain(node, request),
            Effect::Refused => {}
        }
    }

    pub fn note_uncertain(&mut self, node: &str, request: &Question) {
        // A rename also changes the device that has the new name.
        let device = request.device().filter(|_| !request.route().ends_with("/rename"));
        self.uncertain.push(Uncertain { node: node.to_owned(), device: device.map(str::to_owned) });
    }
}

/// The rename of a device and the end of an alert by hand take effect at the millisecond in which a node gets them.
fn is_dated_on_arrival(request: &Question) -> bool {
    let route = request.route();
    let is = |start: &str, end: &str| route.starts_with(start) && route.ends_with(end);
    is("POST /v1/devices/", "/rename") || is("POST /v1/alerts/", "/resolve")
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
    /// A request of the scenario. A lone node may refuse it, because it is about peers or other sites.
    Request(Question, Option<Keep>),
    /// A request of an operator. If the unfailing node refuses it, it names something that only the site has, such as an id.
    Change(Question),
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
