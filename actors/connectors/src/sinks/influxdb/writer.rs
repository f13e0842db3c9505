//! Writes lines to InfluxDB. A field has one type there, so values of another type get a field of their own.

use std::collections::BTreeSet;

use anyhow::Result;
use bytes::Bytes;
use millpond_macros::boxed_async;
use millpond_query::Json;

use crate::sinks::{
    Answers, Part, Setup, Sink,
    format::{Encode, lines},
    http::{Dialect, Endpoint, gzip},
};

const DIALECT: Dialect = Dialect {
    compress: |body| gzip(&body),
    token_scheme: "Token",
    headers: &[("Content-Type", "text/plain; charset=utf-8"), ("Content-Encoding", "gzip")],
};
/// The server's names of the types that are sent, and their suffixes.
const TYPES: [(&str, &str); 3] = [("string", "_text"), ("boolean", "_boolean"), ("float", "_number")];
const CONFLICTS_MAX: usize = 4096;

/// A field as it is in a line, and the suffix of the type that it cannot have.
type Conflict = (Vec<u8>, &'static str);

pub struct Influx {
    endpoint: Endpoint,
    conflicts: BTreeSet<Conflict>,
}

impl Influx {
    pub fn new(setup: Setup) -> Influx {
        let mut endpoint = Endpoint::new(setup, DIALECT);
        // Times have nanoseconds, which is each server's default.
        if let Some((path, query)) = endpoint.url.split_once('?') {
            let kept =
                query.split('&').filter(|pair| !pair.starts_with("precision=") || pair.starts_with("precision=n"));
            endpoint.url = format!("{path}?{}", Vec::from_iter(kept).join("&"));
        }
        Influx { endpoint, conflicts: BTreeSet::new() }
    }

    fn body(&self, part: Part<'_>) -> Bytes {
        if self.conflicts.is_empty() {
            return part.body();
        }
        let mut out = Vec::new();
        part.messages().for_each(|(_, message)| rename(&message.body, &self.conflicts, &mut out));
        out.into()
    }
}

#[boxed_async]
impl Sink for Influx {
    fn encoding(&self) -> Encode {
        lines::line
    }

    /// Points that the server gets twice replace themselves.
    async fn send(&mut self, part: Part<'_>, answers: &mut Answers) -> Result<()> {
        loop {
            let response = self.endpoint.post(self.body(part), &[], answers).await?;
            let found = conflict(&response.body).filter(|_| self.conflicts.len() < CONFLICTS_MAX);
            if !found.is_some_and(|found| self.conflicts.insert(found)) {
                return self.endpoint.judge(part.items, response, answers).await;
            }
        }
    }

    async fn test(&mut self) -> Result<()> {
        self.endpoint.test().await
    }
}

/// Reads the complaint of InfluxDB 1 and 2, or that of InfluxDB 3.
fn conflict(response: &[u8]) -> Option<Conflict> {
    let response: Json = serde_json::from_slice(response).ok()?;
    let places = ["/error", "/message", "/data/error_message", "/data/0/error_message"];
    let forms = [
        ["input field \"", "\" on measurement", " is type "],
        ["for column '", "', expected", "got iox::column_type::field::"],
    ];
    places.iter().filter_map(|place| response.pointer(place)?.as_str()).find_map(|text| {
        forms.iter().find_map(|[before, after, before_type]| {
            let (name, rest) = text.split_once(before)?.1.split_once(after)?;
            let (sent, mut field) = (rest.split_once(before_type)?.1, Vec::new());
            lines::name(name, &mut field);
            Some((field, TYPES.iter().find(|(name, _)| sent.starts_with(name))?.1))
        })
    })
}

/// Copies a line, with suffixes for the fields that have a conflict.
fn rename(line: &[u8], conflicts: &BTreeSet<Conflict>, out: &mut Vec<u8>) {
    let find = |mut at: usize, ends: &[u8]| {
        while at < line.len() && !ends.contains(&line[at]) {
            at += 1 + usize::from(line[at] == b'\\');
        }
        at
    };
    let (mut copied, mut before) = (0, find(0, b" "));
    loop {
        let equals = find(before + 1, b"=");
        let Some(first) = line.get(equals + 1) else { break };
        let (kind, end) = match first {
            b'"' => (0, find(equals + 2, b"\"") + 1),
            b't' | b'f' => (1, find(equals, b", ")),
            _ => (2, find(equals, b", ")),
        };
        if conflicts.contains(&(line[before + 1..equals].to_vec(), TYPES[kind].1)) {
            out.extend([&line[copied..equals], TYPES[kind].1.as_bytes()].concat());
            copied = equals;
        }
        before = end;
    }
    out.extend_from_slice(&line[copied..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_of_the_refused_type_are_renamed() {
        let complaints = [
            r#"{"error":"input field \"a b\" on measurement \"m\" is type string, already exists as type float"}"#,
            r#"{"data":[{"error_message":"for column 'n', expected other, got iox::column_type::field::float"}]}"#,
        ];
        let conflicts = complaints.map(|text| conflict(text.as_bytes()).unwrap()).into();
        for (line, expected) in [
            (r#"m,d=x\ n\=1 a\ b="\",n=1 \\",n=2 7"#, r#"m,d=x\ n\=1 a\ b_text="\",n=1 \\",n_number=2 7"#),
            (r"m a\ b=1,n=true 7", r"m a\ b=1,n=true 7"),
        ] {
            let mut out = Vec::new();
            rename(line.as_bytes(), &conflicts, &mut out);
            assert_eq!(String::from_utf8(out).unwrap(), expected);
        }
    }
}
