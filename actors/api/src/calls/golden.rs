//! For tests: compares calls with their released bytes.
//!
//! A file has a line for each call, with its `what`, a request and a response, separated by tabs. JSON stands as it is,
//! and other bytes as `0x` and hexadecimal digits.

use bytes::Bytes;

use super::{Answer, Call, Name, OK};

pub struct Golden {
    examples: Vec<Example>,
    checked: Vec<Name>,
    problems: Vec<String>,
}

struct Example {
    what: &'static str,
    request: Bytes,
    response: Bytes,
}

impl Golden {
    /// # Panics
    /// When a line is malformed.
    pub fn new(file: &'static str) -> Golden {
        let bytes = |text: &'static str| match text.strip_prefix("0x") {
            Some(digits) => Bytes::from(hex::decode(digits).expect("hexadecimal digits")),
            None => Bytes::from_static(text.as_bytes()),
        };
        let example = |line: &'static str| {
            let [what, request, response] = Vec::from_iter(line.split('\t'))[..] else {
                panic!("not three fields: {line}")
            };
            Example { what, request: bytes(request), response: bytes(response) }
        };
        Golden { examples: file.lines().map(example).collect(), checked: Vec::new(), problems: Vec::new() }
    }

    /// The call must read its examples, and write them again as they were.
    pub fn check<Request, Response>(&mut self, call: Call<Request, Response>) {
        for Example { what, request, response } in
            self.examples.iter().filter(|of| call.name.is_of(of.what, &of.request))
        {
            self.checked.push(call.name);
            let written = call.decode_request(request).map(|read| call.encode_request(&read));
            self.problems.extend(difference(what, request, written));
            let read = call.decode_response(Answer { status: OK, body: response.clone() });
            let written = read.ok().map(|read| call.encode_response(&Ok(read)).body);
            self.problems.extend(difference(what, response, written));
        }
    }

    /// The differences, and those of these calls that were not checked.
    pub fn problems(mut self, all: &[Name]) -> Vec<String> {
        let unchecked = all.iter().filter(|name| !self.checked.contains(name));
        self.problems.extend(unchecked.map(|name| format!("{name:?} has no golden bytes")));
        self.problems
    }
}

/// The order of the keys of JSON is not part of the format.
fn difference(what: &str, golden: &Bytes, written: Option<Bytes>) -> Option<String> {
    let json = |bytes: &[u8]| serde_json::from_slice::<serde_json::Value>(bytes).ok();
    let shown = |bytes: &[u8]| json(bytes).map_or_else(|| format!("0x{}", hex::encode(bytes)), |json| json.to_string());
    match written {
        None => Some(format!("{what}: {} cannot be read", shown(golden))),
        Some(written) if written == golden || json(golden).is_some() && json(golden) == json(&written) => None,
        Some(written) => Some(format!("{what}: {} is written as {}", shown(golden), shown(&written))),
    }
}
