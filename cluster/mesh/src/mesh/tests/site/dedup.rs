//! Deduplication, as the data plane of a node would carry it out.

use std::collections::BTreeMap;

use millpond_core::{
    admission::Known,
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::{self, LeftOut, RecordKind, Track},
    time::Timestamp,
};

use super::{Site, ends, node, number};
use crate::{
    dedup::{
        HomesQuery, Next, Outcome, Plan, Reported, Shared,
        events::{self, OwnEvent, moves_at},
        finality::Finality,
        round::{Extent, Own, Round, Step},
    },
    links::LinkId,
    mesh::Input,
    wire::{Claimed, Reply, Request},
};

impl Site {
    pub(super) fn deduplicate(&mut self, at: usize) {
        let time = self.time();
        if !self.core(at).dedup().is_due(time.now) {
            return;
        }
        let ((head, last), finality) = (ends(&self.nodes[at].disk.journal), self.nodes[at].disk.finality);
        let last = last[Track::Raw as usize];
        let plan = match self.with(at, |core, time, _| Some(core.deduplicate(time, (last, head), finality))) {
            Some(Next::AllFinal) => return self.nodes[at].disk.finality = Finality::through(head),
            Some(Next::Round(plan)) => plan,
            Some(Next::Wait) | None => return,
        };
        let Some(excluded) = self.round(at, &plan) else { return self.input(at, Input::Deduplicated(Outcome::Failed)) };
        self.input(at, Input::Deduplicated(Outcome::Done));
        if !excluded.is_empty() {
            self.excluded += excluded.iter().map(|excluded| excluded.seqs.len()).sum::<usize>();
            self.append(at, vec![(RecordKind::LeftOut, record::encode(&excluded).into())]);
        }
        let compared = if plan.is_complete { head } else { finality.compared };
        self.nodes[at].disk.finality = Finality { settled: head, compared };
    }

    fn round(&mut self, at: usize, plan: &Plan) -> Option<Vec<LeftOut>> {
        let (mut shared, records) = (Shared::new(), plan.records);
        for (HomesQuery { peer, incarnation, after }, _) in plan.peers.iter().copied() {
            let link = LinkId(self.network.link(at, number(peer))?);
            let head = ends(&self.nodes[number(peer)].disk.journal).0;
            let (homes, through) = self.core(number(peer)).dedup().report(after, head);
            let reported = Reported { from: peer, link, incarnation, homes, through };
            shared = self.with(at, |core, _, effects| core.homes_reported(&reported, effects));
        }
        let peers = plan.peers.iter().map(|(query, finality)| (query.peer, *finality)).collect();
        let mut round = Round::new(node(at), peers, shared);
        loop {
            match round.step() {
                Step::ReadNumbers(shared) => {
                    let own = self.events(at, records, |device, _| shared.contains_key(device));
                    let numbers = |own: Vec<OwnEvent>| Extent {
                        seqs: own.iter().map(|own| (own.event.seq, own.event.seq)).collect(),
                        times: None,
                    };
                    round.numbers(&own.into_iter().map(|(device, own)| (device, numbers(own))).collect());
                }
                Step::ReadEvents(wanted) => {
                    let is_wanted = |device: &str, seq| wanted.get(device).is_some_and(|of| of.seqs.contains(seq));
                    let own = |(device, numbered)| (device, Own { numbered, ..Own::default() });
                    round.events(&self.events(at, records, is_wanted).into_iter().map(own).collect());
                }
                Step::Ask { peer, request } => round.answered(self.answer(node(at), peer, request)?)?,
                Step::Done(excluded) => return Some(excluded),
            }
        }
    }

    fn answer(&self, from: Origin, peer: Origin, request: Request) -> Option<Reply> {
        let at = number(peer);
        match request {
            Request::Known { claims } => {
                let known = |(device, seqs): (&String, &RangeSet)| Known {
                    device: device.clone(),
                    seen: seqs.iter().collect(),
                    ..Known::default()
                };
                let known: Vec<Known> = self.nodes[at].known.iter().map(known).collect();
                Some(Reply::Known(events::known_claims(&known, &claims)))
            }
            Request::Doubles { device, events: claimed } => {
                let own = self.events(at, (Seq(1), Seq(u64::MAX)), |of, _| of == device).remove(&device);
                let own = own.unwrap_or_default();
                let finality = self.core(at).dedup().finality_with(from, self.nodes[at].disk.finality);
                Some(Reply::Doubles(events::doubles(&own, &claimed, finality)))
            }
            _ => None,
        }
    }

    /// The events in a node's journal that were not excluded.
    fn events(
        &self,
        at: usize,
        (first, last): (Seq, Seq),
        wanted: impl Fn(&str, u64) -> bool,
    ) -> BTreeMap<String, Vec<OwnEvent>> {
        let (journal, arrivals) = (&self.nodes[at].disk.journal, self.core(at).dedup().arrivals());
        let excluded = journal.iter().filter(|record| record.kind == RecordKind::LeftOut);
        let excluded: Vec<LeftOut> =
            excluded.flat_map(|record| record::decode::<Vec<LeftOut>>(&record.payload).expect("exclusions")).collect();
        let mut found: BTreeMap<String, Vec<OwnEvent>> = BTreeMap::new();
        for record in journal.iter().filter(|record| record.kind == RecordKind::Events) {
            let (device, seq): (String, u64) = record::decode(&record.payload).expect("an event");
            let is_excluded = excluded.iter().any(|left| left.record == record.seq.0 && left.seqs.contains(&seq));
            if !(first..=last).contains(&record.seq) || is_excluded || !wanted(&device, seq) {
                continue;
            }
            let moves = arrivals.get(&device).map_or(0, |arrivals| moves_at(arrivals, record.seq));
            let event = Claimed { seq, time: Timestamp(0), values: 7 };
            found.entry(device).or_default().push(OwnEvent {
                record: record.seq,
                event,
                moves,
                may_have_time_of_receipt: true,
            });
        }
        found
    }

    /// Checks that each event of each device counts at exactly one node.
    pub fn check_events(&self) -> Result<(), String> {
        let mut counted: BTreeMap<(String, u64), Vec<usize>> = BTreeMap::new();
        for at in 0..self.nodes.len() {
            for (device, own) in self.events(at, (Seq(1), Seq(u64::MAX)), |_, _| true) {
                own.iter().for_each(|own| counted.entry((device.clone(), own.event.seq)).or_default().push(at));
            }
        }
        for (device, next) in &self.devices {
            for seq in 1..*next {
                let at = counted.get(&(device.clone(), seq)).map_or(&[][..], Vec::as_slice);
                if at.len() != 1 {
                    return Err(format!("event {seq} of {device} counts at the nodes {at:?}"));
                }
            }
        }
        Ok(())
    }
}
