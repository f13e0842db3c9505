//! Lets a node behave like one of another protocol version, so that a rehearsal can mix versions.
//!
//! ```text
//! own    the protocol of this program
//! newer  a later version: each frame has an additional unknown field, and there are unknown messages and requests;
//!        it still supports this version
//! alien  a version that has no version in common with this one
//! ```

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire;

/// The protocol versions of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dialect {
    #[default]
    Own,
    Newer,
    Alien,
}

/// `forecast: [true, nil]`
const FIELD: [u8; 12] = *b"\xa8forecast\x92\xc3\xc0";
/// `{weather: {forecast: [true, nil]}}`: an unknown message, request or document message.
const UNKNOWN: [u8; 22] = *b"\x81\xa7weather\x81\xa8forecast\x92\xc3\xc0";

impl Dialect {
    /// The newest version, and the oldest that it supports.
    pub fn versions(self) -> (u16, u16) {
        match self {
            Dialect::Own => (wire::VERSION, wire::OLDEST),
            Dialect::Newer => (wire::VERSION + 2, wire::OLDEST),
            Dialect::Alien => (wire::VERSION + 8, wire::VERSION + 8),
        }
    }

    /// The frame as this dialect sends it.
    pub fn speak(self, frame: Bytes) -> Bytes {
        match self {
            Dialect::Own | Dialect::Alien => frame,
            Dialect::Newer => extended(&frame).map_or(frame, Bytes::from),
        }
    }

    /// A message or request that only a node of this dialect knows.
    pub fn unknown(self) -> Option<Bytes> {
        (self == Dialect::Newer).then(|| Bytes::from_static(&UNKNOWN))
    }
}

/// Adds a field to a frame: to the map in `{name: {…}}`, or to the first element in `{name: [{…}, …]}`.
fn extended(frame: &[u8]) -> Option<Vec<u8>> {
    let [0x81, tag @ 0xa0..=0xbf, ..] = frame else { return None };
    let mut at = 2 + usize::from(tag & 0x1f);
    match frame.get(at)? {
        0x91..=0x9f => at += 1,
        0xdc => at += 3,
        _ => {}
    }
    let fields = *frame.get(at).filter(|map| (0x80..0x8f).contains(*map))?;
    Some([&frame[..at], &[fields + 1], &FIELD, &frame[at + 1..]].concat())
}

#[cfg(test)]
mod tests {
    use millpond_core::{
        ids::{Incarnation, Origin, Seq},
        record::Track,
    };
    use proptest::prelude::*;

    use super::*;
    use crate::wire::{Held, Hello, Message, Reply, Request, Run, Stored, decode, encode};

    const ORIGIN: Origin = Origin([7; 16]);
    const INCARNATION: Incarnation = Incarnation(3);

    fn run() -> Run {
        let (first, last) = (Seq(1), Seq(9));
        Run {
            origin: ORIGIN,
            incarnation: INCARNATION,
            track: Track::Raw,
            first,
            last,
            records: Vec::new(),
            age_h: 0,
            epoch: None,
        }
    }

    #[test]
    fn what_a_newer_node_says_is_understood() {
        let hello = Hello {
            version: 3,
            oldest: 1,
            incarnation: INCARNATION,
            name: "x".repeat(40),
            wall_ms: 5,
            members: Vec::new(),
            copies: Some(1),
            has_duties: true,
            reads_columns: true,
            has_births: true,
            keeps_history: true,
            shares_facts: true,
            has_epochs: false,
            awaits_level: false,
            unpacks: false,
        };
        let held = Held {
            origin: ORIGIN,
            incarnation: INCARNATION,
            track: Track::Raw,
            ranges: vec![(1, 2)],
            floor: 0,
            epoch: None,
        };
        let stored =
            Stored { origin: ORIGIN, incarnation: INCARNATION, track: Track::Raw, first: Seq(1), last: Seq(2) };
        let messages = [
            Message::Hello(hello),
            Message::Held(vec![held; 20]),
            Message::Stored(vec![stored]),
            Message::Run(run()),
            Message::Ping { sent_ns: 5 },
        ];
        for message in messages {
            let (frame, said) = (encode(&message), Dialect::Newer.speak(encode(&message)));
            assert_eq!(said.len(), frame.len() + FIELD.len(), "{message:?}");
            assert_eq!(decode::<Message>(&said).unwrap(), message);
        }
        let request = Request::Seen { origin: ORIGIN, devices: vec!["press".to_owned()] };
        assert_eq!(decode::<Request>(&Dialect::Newer.speak(encode(&request))).unwrap(), request);
        let reply = Reply::Run(run());
        assert_eq!(decode::<Reply>(&Dialect::Newer.speak(encode(&reply))).unwrap(), reply);
        for plain in [encode(&Message::Bye), encode(&Message::Held(Vec::new()))] {
            assert_eq!(Dialect::Newer.speak(plain.clone()), plain, "the frame has no map for a field");
        }
    }

    #[test]
    fn what_only_a_newer_node_knows_is_no_message_and_no_question() {
        let unknown = Dialect::Newer.unknown().unwrap();
        assert!(decode::<Message>(&unknown).is_err() && decode::<Request>(&unknown).is_err());
        assert!(record::<serde::de::IgnoredAny>(&unknown), "the frame is valid MessagePack");
    }

    fn record<T: serde::de::DeserializeOwned>(frame: &[u8]) -> bool {
        decode::<T>(frame).is_ok()
    }

    proptest! {
        #[test]
        fn any_bytes_are_spoken(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let said = Dialect::Newer.speak(bytes.clone().into());
            prop_assert!(said == bytes || said.len() == bytes.len() + FIELD.len());
        }
    }
}
