//! A peer's frames: no input causes a panic, and a decoded frame is unchanged by re-encoding. The receiving state
//! machine survives any sequence of frames. An input is one frame, or several prefixed by their lengths (u16).
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use libfuzzer_sys::fuzz_target;
use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    ranges::RangeSet,
    record::Track,
    time::Mono,
};
use millpond_mesh::{
    membership::Member,
    replication::{Effect, FetchEnd, Input, JournalId, Replication, RunKey, Settings},
    wire::{self, Message, Reply, Request},
};
use serde::{Serialize, de::DeserializeOwned};

const ME: Origin = Origin([1; 16]);
const PEER: Origin = Origin([2; 16]);

fuzz_target!(|data: &[u8]| {
    let _ = Member::new(PEER, ([127, 0, 0, 1], 1).into(), 1, &String::from_utf8_lossy(data));
    let mut machine = Machine::new();
    if stays_the_same::<Message>(data).is_some() {
        return machine.hear(data);
    }
    if let Some(request) = stays_the_same::<Request>(data) {
        return machine.asked(request);
    }
    if stays_the_same::<Reply>(data).is_some() {
        return;
    }
    let mut rest = data;
    while let Some((length, more)) = rest.split_first_chunk::<2>() {
        let (frame, more) = more.split_at(more.len().min(usize::from(u16::from_le_bytes(*length))));
        rest = more;
        machine.hear(frame);
    }
});

fn stays_the_same<T: Serialize + DeserializeOwned + PartialEq + core::fmt::Debug>(bytes: &[u8]) -> Option<T> {
    let read = wire::decode::<T>(bytes).ok()?;
    assert_eq!(wire::decode::<T>(&wire::encode(&read)).as_ref(), Ok(&read));
    Some(read)
}

struct Machine {
    replication: Replication,
    now: u64,
}

impl Machine {
    /// A state machine with one linked peer.
    fn new() -> Machine {
        let me = JournalId { origin: ME, incarnation: Incarnation(1) };
        let replication = Replication::new(
            Settings { me, replicas: 1, is_awaited: true, continues_alone: false, seed: 0 },
            Seq(10),
            [Seq(9), Seq(10)],
            [],
        );
        let mut machine = Machine { replication, now: 1 };
        machine.handle(Input::Members(vec![ME, PEER, Origin([3; 16])]));
        machine.handle(Input::PeerUp(PEER));
        machine
    }

    /// Carries out its effects, and lets some of the fallible ones fail.
    fn handle(&mut self, input: Input) {
        let mut inputs = vec![input];
        for turn in 0..64 {
            let Some(input) = inputs.pop() else { return };
            let mut effects = Vec::new();
            self.now += 1;
            self.replication.handle(Mono(self.now), input, &mut effects);
            for effect in effects {
                match effect {
                    Effect::Keep(run) if turn % 3 == 2 => inputs.push(Input::NotPersisted(run)),
                    Effect::Keep(run) => inputs.push(Input::Persisted(run)),
                    Effect::Fetch { id, run, from, .. } => {
                        assert!(1 <= run.first.0 && run.first <= run.last && run.last.0 < u64::MAX);
                        let all = [
                            FetchEnd::Done,
                            FetchEnd::Unknown,
                            FetchEnd::Busy { retry_ms: u32::MAX },
                            FetchEnd::Failed,
                        ];
                        inputs.push(Input::FetchEnded { id, how: all[turn % 4] });
                        inputs.push(Input::Arrived { from, run, live: false });
                    }
                    Effect::Push { to, track, .. } => inputs.push(Input::PushFailed { to, track }),
                    Effect::Announce { held, .. } => assert!(held.len() <= 64 << 10),
                    _ => {}
                }
            }
        }
    }

    fn hear(&mut self, frame: &[u8]) {
        match wire::decode::<Message>(frame) {
            Ok(Message::Held(held)) => self.handle(Input::Heard { from: PEER, held }),
            Ok(Message::Stored(stored)) => self.handle(Input::PeerStored { from: PEER, stored }),
            Ok(Message::Run(run)) if run.is_sound() => {
                let run = RunKey::of(&run);
                self.handle(Input::Arrived { from: PEER, run, live: true });
                self.handle(Input::Dropped { journal_id: run.journal_id, track: run.track, floor: run.last });
            }
            _ => return,
        }
        self.now += 1_500_000_000;
        self.handle(Input::Tick);
        self.handle(Input::Committed { head: Seq(11), last: [Seq(9), Seq(11)] });
        self.handle(Input::PeerUp(PEER));
    }

    fn asked(&self, request: Request) {
        match request {
            Request::Repair { origin, incarnation, track, first, last, .. } => {
                for journal_id in
                    [JournalId { origin, incarnation }, JournalId { origin: ME, incarnation: Incarnation(1) }]
                {
                    let offered = self.replication.offered(journal_id, track, first, last);
                    assert!(offered.iter().all(|range| first.0 <= range.0 && range.1 <= last.0 && range.1 <= 11));
                }
            }
            Request::Known { claims } => {
                let seen: RangeSet = [(1, 7), (9, u64::MAX)].into_iter().collect();
                for claim in claims {
                    let claimed: RangeSet = claim.seqs.into_iter().collect();
                    assert!(seen.intersection(&claimed).count() <= claimed.count());
                }
            }
            _ => {}
        }
        assert!(
            self.replication
                .offered(JournalId { origin: PEER, incarnation: Incarnation(1) }, Track::Raw, Seq(1), Seq(9))
                .is_empty()
        );
    }
}
