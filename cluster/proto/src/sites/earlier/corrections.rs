//! How version 0.4 brings the corrections of a site to its cloud.
//!
//! They are state, not a stream. On each connection a node asks which entries the cloud has, and sends the others. So a
//! cloud that was away, or restored from a backup, gets them all.

use std::collections::BTreeSet;

use millpond_core::{
    correction::{BYTES_MAX, Entry},
    record,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The [`digest`] of the entries that the site shares.
    Compare(u64),
    Store(Vec<Entry>),
    /// For a site that has lost entries: requests the first of those with these fingerprints.
    Fetch(BTreeSet<u64>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The cloud has the same entries, or has stored those of the request.
    Has,
    /// The fingerprints of the cloud's entries.
    Differs(Vec<u64>),
    Refused(String),
    Entries(Vec<Entry>),
}

/// What one connection knows of the cloud.
#[derive(Debug, Default)]
pub struct Sender {
    /// `None` until it has compared.
    known: Option<BTreeSet<u64>>,
}

pub fn digest(fingerprints: impl Iterator<Item = u64>) -> u64 {
    fingerprints.fold(0, u64::wrapping_add)
}

/// The response to [`Request::Compare`].
pub fn compare(entries: impl Iterator<Item = Entry>, theirs: u64) -> Response {
    let own = Vec::from_iter(entries.map(|entry| entry.fingerprint()));
    if digest(own.iter().copied()) == theirs { Response::Has } else { Response::Differs(own) }
}

/// As many as fit into one message.
pub fn first_batch(entries: impl Iterator<Item = Entry>) -> Vec<Entry> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        bytes += record::encode(&entry).len();
        if bytes > BYTES_MAX && !batch.is_empty() {
            break;
        }
        batch.push(entry);
    }
    batch
}

impl Sender {
    /// `None` when the cloud has all of the shared entries.
    pub fn next(&self, shared: &[Entry]) -> Option<Request> {
        let Some(known) = &self.known else {
            return (!shared.is_empty()).then(|| Request::Compare(digest(shared.iter().map(Entry::fingerprint))));
        };
        let batch = first_batch(shared.iter().filter(|entry| !known.contains(&entry.fingerprint())).cloned());
        (!batch.is_empty()).then_some(Request::Store(batch))
    }

    /// `shared` are the entries for which the request was made.
    ///
    /// # Errors
    /// Why the cloud has refused it.
    pub fn responded(&mut self, shared: &[Entry], request: &Request, response: Response) -> Result<(), String> {
        let more = match (request, response) {
            (_, Response::Refused(why)) => return Err(why),
            (Request::Compare(_), Response::Differs(known)) => known,
            (Request::Compare(_), Response::Has) => shared.iter().map(Entry::fingerprint).collect(),
            (Request::Store(sent), Response::Has) => sent.iter().map(Entry::fingerprint).collect(),
            _ => return Err("the response does not fit".to_owned()),
        };
        self.known.get_or_insert_default().extend(more);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::correction::{Book, Signature};

    use super::*;

    /// The number of entries that a new connection sends.
    fn connect(shared: &[Entry], cloud: &mut Book) -> usize {
        let mut sender = Sender::default();
        let mut sent = 0;
        while let Some(request) = sender.next(shared) {
            assert!(record::encode(&request).len() < crate::sites::QUESTION_BYTES_MAX);
            let response = match request.clone() {
                Request::Compare(theirs) => compare(cloud.entries(), theirs),
                Request::Fetch(_) => panic!("a sender fetches nothing"),
                Request::Store(entries) => {
                    sent += entries.len();
                    entries.into_iter().for_each(|entry| cloud.add(entry));
                    Response::Has
                }
            };
            sender.responded(shared, &request, response).expect("it is accepted");
        }
        sent
    }

    #[test]
    fn a_connection_sends_only_what_the_cloud_lacks() {
        let undone = Signature { reason: "x".repeat(500), ..Signature::default() };
        let shared = Vec::from_iter((0..1000).map(|id| Entry::Undone { id: id.to_string(), undone: undone.clone() }));
        let mut cloud = Book::default();
        assert_eq!(connect(&shared[..900], &mut cloud), 900);
        assert_eq!(connect(&shared, &mut cloud), 100);
        assert_eq!(connect(&shared, &mut cloud), 0);
    }
}
