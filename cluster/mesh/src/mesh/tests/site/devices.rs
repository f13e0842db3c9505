//! What devices and operators do.

use millpond_core::{
    ranges::RangeSet,
    record::{self, Home, RecordKind},
};
use serde_json::{Value as Json, json};

use super::{Core, Save, Site, node, number};
use crate::{
    commands::Draft,
    mesh::{EditError, Effect, Input, Seen, Time},
};

impl Site {
    /// A device sends its next event to a node. Without the acknowledgement, it sends the same one again the next time.
    pub fn publish(&mut self, at: usize, device: &str, is_acknowledged: bool) {
        if self.nodes[at].core.is_none() {
            return;
        }
        let seq = *self.devices.entry(device.to_owned()).or_insert(1);
        let mut records = Vec::new();
        if !self.nodes[at].arrived.contains(device) {
            records.push((RecordKind::Homes, record::encode(&self.arrive(at, device)).into()));
        }
        let known = self.nodes[at].known.entry(device.to_owned()).or_default();
        if !known.contains(seq) {
            known.insert(seq, seq);
            records.push((RecordKind::Events, record::encode(&(device, seq)).into()));
        }
        self.append(at, records);
        self.devices.insert(device.to_owned(), seq + u64::from(is_acknowledged));
    }

    /// Asks the other nodes for the events of a device. Those that cannot be reached now are not waited for.
    fn arrive(&mut self, at: usize, device: &str) -> Vec<Home> {
        let arrival = self.core(at).arrive(&[device.to_owned()], false);
        let mut known: RangeSet = arrival.known.iter().flat_map(|known| known.seen.clone()).collect();
        let asked = arrival.ask.iter().flat_map(|asked| asked.peers.iter().map(|peer| (number(*peer), asked.origin)));
        for (peer, origin) in asked.collect::<Vec<_>>() {
            let devices = [device.to_owned()];
            let seen = self.with(peer, |core, _, effects| Some(core.seen(node(at), origin, &devices, effects)));
            match seen {
                Some(Seen::Here) => known.merge(self.nodes[peer].known.get(device).unwrap_or(&RangeSet::default())),
                Some(Seen::Known(of) | Seen::Forward { known: of, .. }) => {
                    known.merge(&of.iter().flat_map(|known| known.seen.clone()).collect());
                }
                Some(Seen::Busy) | None => {}
            }
        }
        let node = &mut self.nodes[at];
        node.arrived.insert(device.to_owned());
        node.known.entry(device.to_owned()).or_default().merge(&known);
        arrival.homes
    }

    /// The numbers of a device's events that a node knows.
    pub fn known(&self, at: usize, device: &str) -> Vec<(u64, u64)> {
        self.nodes[at].known[device].iter().collect()
    }

    pub fn subscribe(&mut self, at: usize, device: &str) {
        self.input(at, Input::Subscribed { device: device.to_owned(), on: true });
    }

    pub fn report(&mut self, at: usize, device: &str, patch: &Json) {
        let write =
            self.with(at, |core, time, _| core.report(time, device, patch, |_, _| true).expect("within the limits"));
        if let Some(write) = write {
            self.save_later(at, Save::Report { device: device.to_owned(), write });
        }
    }

    pub fn command(&mut self, at: usize, device: &str, name: &str) {
        let (device, name) = (device.to_owned(), name.to_owned());
        let draft = Draft { id: None, device, name, body: json!({}), deadline_s: Some(1e6) };
        self.with(at, |core, time, effects| core.send_command(time, draft, effects).ok());
    }

    pub fn try_edit(
        &mut self,
        at: usize,
        edit: impl FnOnce(&mut Core, Time, &mut Vec<Effect>) -> Result<(), EditError>,
    ) -> Option<Result<(), EditError>> {
        self.with(at, |core, time, effects| Some(edit(core, time, effects)))
    }

    pub fn edit(
        &mut self,
        at: usize,
        edit: impl FnOnce(&mut Core, Time, &mut Vec<Effect>) -> Result<(), EditError>,
    ) -> Result<(), EditError> {
        self.try_edit(at, edit).expect("it runs")
    }

    /// The nodes that retain a delta of a device.
    pub fn retained(&self, device: &str) -> Vec<(usize, Json)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(at, node)| Some((at, node.retained.get(device)?.clone()))).collect()
    }

    pub fn rules(&self, at: usize) -> &[String] {
        &self.nodes[at].rules
    }
}
