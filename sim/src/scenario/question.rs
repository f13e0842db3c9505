//! What a scenario asks of the API: the requests that it makes during the run, and its assertions at the end.

use millpond_client::http::query_string;
use millpond_core::time::Span;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::asking::{Find, Keep, Question};

/// A request that a person or a program makes once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RequestSpec {
    pub at: Span,
    /// It goes to the first of these that is ready. Default: the first node of the scenario, and then its peers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Method and path, such as `POST /v1/devices/press-1/scrap`.
    pub send: String,
    /// A table is sent as JSON, and a text as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub find: Option<Find>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<Keep>,
    /// Its `Idempotency-Key`. With one, the request is sent twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

/// A question, and what its answer must be when all faults have ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AssertSpec {
    /// For the report. Default: the question.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Each of these is asked. Default: the first node of the scenario and its peers, unless they are destroyed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// A path of the API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub get: Option<String>,
    /// The same for a question with a `body`, such as a preview.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub post: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<Value>,
    /// Asks for the number of alerts that began during the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alerts: Option<AlertCount>,
    /// The part of the answer that counts, as a JSON pointer. Default: all of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pick: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub equals: Option<Value>,
    /// The least and the greatest number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub between: Option<[f64; 2]>,
    /// The length of a list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub same_as: Option<SameAs>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AlertCount {
    /// Default: all rules about the plant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SameAs {
    /// The same scenario and seed, run without any fault.
    WithoutFaults,
}

impl RequestSpec {
    pub fn question(&self) -> Question {
        Question { send: self.send.clone(), body: self.body.clone(), find: self.find.clone() }
    }
}

impl AssertSpec {
    pub fn question(&self) -> Question {
        let send = match (&self.alerts, &self.post) {
            (Some(AlertCount { rule, device, .. }), _) => {
                let about = rule.is_none().then(|| "plant".to_owned());
                let selection = query_string(&[("rule", rule.clone()), ("device", device.clone()), ("about", about)]);
                format!("GET /v1/alerts/journal{selection}&start={{start}}&end={{now}}")
            }
            (None, Some(path)) => format!("POST {path}"),
            (None, None) => format!("GET {}", self.get.as_deref().unwrap_or_default()),
        };
        Question { send, body: self.body.clone(), find: None }
    }

    pub fn pointer(&self) -> &str {
        self.pick.as_deref().unwrap_or(if self.alerts.is_some() { "/total" } else { "" })
    }

    /// What the picked part must equal.
    pub fn expected(&self) -> Option<Value> {
        self.equals.clone().or_else(|| self.alerts.as_ref()?.count.map(Value::from))
    }

    pub(super) fn problem(&self) -> Option<&'static str> {
        let questions = [self.get.is_some(), self.post.is_some(), self.alerts.is_some()];
        let expects = self.expected().is_some() || self.between.is_some() || self.count.is_some();
        if questions.iter().filter(|is_there| **is_there).count() != 1 {
            Some("it needs one of `get`, `post` and `alerts`")
        } else if self.get.iter().chain(&self.post).any(|path| !path.starts_with('/')) {
            Some("a path begins with `/`, as in `/v1/query?…`")
        } else if self.pick.as_ref().is_some_and(|pointer| !pointer.starts_with('/')) {
            Some("`pick` begins with `/`, as in `/points/0/1`")
        } else if !expects && self.same_as.is_none() {
            Some("it expects nothing: add `equals`, `between`, `count` or `same_as`")
        } else {
            None
        }
    }
}
