//! A request to the API as data, so that it can be made again: at another node, or in another run.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Cursor,
};

use millpond_client::{http::HttpError, node::HttpClient};
use millpond_payload::tables::{Form, Table};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

#[derive(Clone, Debug, PartialEq)]
pub struct Question {
    /// Method and path.
    pub send: String,
    /// A text is sent as it is, and anything else as JSON.
    pub body: Option<Value>,
    pub find: Option<Find>,
}

/// A question that comes first. A part of its answer is the placeholder `name`, such as the id of an alert.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Find {
    pub name: String,
    pub get: String,
    /// A JSON pointer.
    pub pick: String,
}

/// A part of the answer to a request, which later ones have as the placeholder `name`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Keep {
    pub name: String,
    /// A JSON pointer.
    pub pick: String,
}

/// What one client has kept of its answers.
#[derive(Debug, Default)]
pub struct Kept {
    values: Placeholders,
    /// The names whose requests had no such answer.
    lacking: BTreeSet<String>,
}

/// By name: what `{name}` stands for.
pub type Placeholders = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// A CSV file is `{"rows": […], "warnings": […]}`.
    Given(Value),
    Refused {
        status: u16,
        problem: Value,
    },
    /// [`Find`] has found nothing, so the question was not asked.
    NothingFound,
    /// The client could not connect, so the node has not got the request.
    Unreached(String),
    /// The node may or may not have got the request.
    None(String),
}

impl Question {
    pub fn new(method: &str, path: &str, body: Option<Value>) -> Question {
        Question { send: format!("{method} {path}"), body, find: None }
    }

    /// The device that its path names.
    pub fn device(&self) -> Option<&str> {
        let (_, path) = self.method_and_path()?;
        path.strip_prefix("/v1/devices/")?.split(['/', '?']).next()
    }

    /// `None` unless it begins with a method and a `/`.
    pub fn method_and_path(&self) -> Option<(&'static str, &str)> {
        let (method, path) = self.send.split_once(' ')?;
        path.starts_with('/').then_some((METHODS.into_iter().find(|known| *known == method)?, path))
    }

    /// Method and path without the query, as the OpenAPI document has them.
    pub fn route(&self) -> &str {
        route_of(&self.send)
    }

    pub fn mentions(&self, name: &str) -> bool {
        let body = self.body.as_ref().map(Value::to_string).unwrap_or_default();
        let texts = [self.send.as_str(), &body, self.find.as_ref().map_or("", |find| &find.get)];
        texts.iter().any(|text| text.contains(&format!("{{{name}}}")))
    }

    /// With the values in place of their names. In a path they are escaped.
    #[must_use]
    pub fn filled(&self, values: &Placeholders) -> Question {
        let in_path = |path: &str| fill(path, values, millpond_client::http::escape);
        let find = self.find.as_ref().map(|find| Find { get: in_path(&find.get), ..find.clone() });
        Question { send: in_path(&self.send), body: self.body.as_ref().map(|body| in_body(body, values)), find }
    }

    pub async fn ask(&self, client: &HttpClient) -> Response {
        let Some(Find { name, get, pick }) = &self.find else { return self.ask_directly(client).await.into() };
        let found = match client.get(get).await {
            Ok(response) => picked(&response, pick),
            Err(error) => return Err(error).into(),
        };
        match found {
            Some(found) => self.filled(&[(name.clone(), found)].into()).ask_directly(client).await.into(),
            None => Response::NothingFound,
        }
    }

    async fn ask_directly(&self, client: &HttpClient) -> Result<Value, HttpError> {
        let (method, path) = self.method_and_path().expect("the scenario is checked");
        if ["format=csv", ".csv", "/v1/tables/"].iter().any(|sign| path.contains(sign)) {
            return file(client, path).await;
        }
        let body = self.body.as_ref().map(|body| body.as_str().map_or(body.to_string(), str::to_owned));
        client.ask(method, path, body.map(Into::into)).await
    }
}

impl Kept {
    pub async fn ask(&mut self, client: &HttpClient, question: &Question, keep: Option<&Keep>) -> Response {
        let response = if self.lacking.iter().any(|name| question.mentions(name)) {
            Response::NothingFound
        } else {
            question.filled(&self.values).ask(client).await
        };
        if let Some(Keep { name, pick }) = keep {
            let found = if let Response::Given(answer) = &response { picked(answer, pick) } else { None };
            match found {
                Some(value) => _ = self.values.insert(name.clone(), value),
                None => _ = self.lacking.insert(name.clone()),
            }
        }
        response
    }
}

/// A method and a path, without the query.
pub fn route_of(send: &str) -> &str {
    send.split('?').next().unwrap_or_default()
}

/// A part of an answer, as the value of a placeholder.
fn picked(answer: &Value, pick: &str) -> Option<String> {
    answer.pointer(pick).map(|found| found.as_str().map_or(found.to_string(), str::to_owned))
}

fn fill(text: &str, values: &Placeholders, write: impl Fn(&str) -> String) -> String {
    values.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("{{{name}}}"), &write(value)))
}

/// A text that is only a placeholder for a number becomes that number.
fn in_body(body: &Value, values: &Placeholders) -> Value {
    match body {
        Value::String(text) => {
            let filled = fill(text, values, str::to_owned);
            let is_placeholder = values.keys().any(|name| *text == format!("{{{name}}}"));
            filled.parse::<i64>().ok().filter(|_| is_placeholder).map_or(filled.into(), Value::from)
        }
        Value::Array(items) => items.iter().map(|item| in_body(item, values)).collect(),
        Value::Object(members) => members.iter().map(|(key, value)| (key.clone(), in_body(value, values))).collect(),
        other => other.clone(),
    }
}

/// Each row of a CSV file becomes an object with the names of the header.
async fn file(client: &HttpClient, path: &str) -> Result<Value, HttpError> {
    let mut lines = client.lines(path).await?;
    let mut text = String::new();
    while let Some(line) = lines.next().await? {
        text.extend([&line, "\n"]);
    }
    let unreadable = |problem: millpond_payload::tables::Problem| HttpError::Status(problem.message);
    let mut table = Table::open(Box::new(Cursor::new(text)), &Form::default(), 1).map_err(unreadable)?;
    let (header, mut rows) = (table.next_row().map_err(unreadable)?, Vec::new());
    while let Some(row) = table.next_row().map_err(unreadable)? {
        let cell = |text: String| text.parse::<f64>().map_or(text.into(), Value::from);
        let named = header.iter().flat_map(|header| &header.cells).zip(&row.cells);
        rows.push(Map::from_iter(named.map(|(name, value)| (name.to_string(), cell(value.to_string())))));
    }
    Ok(json!({ "rows": rows, "warnings": lines.warnings }))
}

impl From<Result<Value, HttpError>> for Response {
    fn from(result: Result<Value, HttpError>) -> Response {
        match result {
            Ok(value) => Response::Given(value),
            Err(HttpError::Refused { status, problem }) => Response::Refused { status: status.as_u16(), problem },
            Err(error @ HttpError::Connect { .. }) => Response::Unreached(error.to_string()),
            Err(error) => Response::None(error.to_string()),
        }
    }
}

impl std::fmt::Display for Response {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Response::Given(value) => f.write_str(&shortened(value)),
            Response::Refused { status, problem } => write!(f, "{status} {}", shortened(problem)),
            Response::NothingFound => f.write_str("nothing to ask about"),
            Response::Unreached(why) | Response::None(why) => write!(f, "no answer ({why})"),
        }
    }
}

/// JSON that fits a report.
pub fn shortened(value: &Value) -> String {
    const CHARS_MAX: usize = 400;
    let text = value.to_string();
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_escaped_in_paths_and_keep_their_type_in_bodies() {
        let body = json!({ "at": "{start}", "note": "of {device}", "order": "7" });
        let question = Question { send: "POST /v1/devices/{device}/scrap".into(), body: Some(body), find: None };
        let values = [("device", "a/b"), ("start", "17")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        let filled = question.filled(&values.into());
        assert_eq!(filled.send, "POST /v1/devices/a%2Fb/scrap");
        assert_eq!(filled.body, Some(json!({ "at": 17, "note": "of a/b", "order": "7" })));
    }
}
