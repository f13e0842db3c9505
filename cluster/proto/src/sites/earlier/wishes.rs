//! How a site and a cloud of version 0.4 compare their [wishes](crate::uplink::wishes).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::uplink::wishes::Wishes;

/// From a site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The response is a page of [`Response::Hashes`].
    List { after: Option<String> },
    /// The response is [`Response::Wishes`].
    Fetch { device: String },
    /// What the cloud lacks.
    Store { device: String, wishes: Wishes },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    Hashes { by_device: BTreeMap<String, u64>, has_more: bool },
    Wishes(Wishes),
    Stored,
    Refused(String),
}
