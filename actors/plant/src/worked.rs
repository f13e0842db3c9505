//! What one machine has done in one shift. Stored days have these types by position, so new fields come last, with a
//! default.

use std::collections::BTreeMap;

use millpond_core::{
    ids::device_hash,
    plant::StateKind,
    signal::{Doubt, Doubts},
    time::Timestamp,
};
use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

use super::{
    energy::Energy,
    history::mix,
    orders::Order,
    totals,
    totals::{Totals, is_near},
};

/// A report lists so many stops, so a shift keeps no more.
pub const STOPS_MAX: usize = 500;
/// Stands for the products, orders, states and reasons of a shift that has too many.
pub const OTHERS: &str = "(others)";
/// About the size of a part without its lists, and of an entry in these without its text.
const PART_BYTES: usize = 400;
const ENTRY_BYTES: usize = 24;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Worked {
    /// `None` outside all shifts.
    pub label: Option<String>,
    pub start: Timestamp,
    pub end: Timestamp,
    /// Its index among those of the day.
    pub standing: usize,
    /// By product and order. The last one is that at the end.
    pub parts: Vec<Part>,
    /// By metric.
    pub doubts: Vec<(String, Doubts)>,
    pub ending: Ending,
    /// How often it was revised, and the last revisions.
    pub revision: u32,
    pub revisions: Vec<Revision>,
}

/// With an order, reasons of scrap or energy it is stored by name, so that version 0.4 skips these and reads the rest.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub struct Part {
    /// Empty when none is named.
    pub product: String,
    #[serde(with = "totals::Stored")]
    pub totals: Totals,
    pub ranks: Vec<Rank>,
    #[serde(default)]
    pub order: Option<Order>,
    /// The pieces of the scrap that was entered with a reason.
    #[serde(default)]
    pub scrap_reasons: BTreeMap<String, f64>,
    /// `None` for a machine without a meter.
    #[serde(default)]
    pub energy: Option<Energy>,
}

/// The stops with one reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rank {
    /// The label of the state, for stops without a reason.
    pub reason: String,
    pub is_given: bool,
    pub stops: u64,
    pub seconds: f64,
    /// One of them began before the shift.
    pub is_continued: bool,
}

/// Tells whether a stop that continues after a shift has been counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    #[default]
    Uncounted,
    Counted,
    /// It began before the shift, which does not count it.
    AsBefore,
}

/// A stop, as far as it lies in one shift.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stop {
    pub start: Timestamp,
    pub end: Timestamp,
    /// Without breaks, and 0 outside all shifts.
    pub seconds: f64,
    pub state: String,
    pub kind: StateKind,
    pub reason: Option<String>,
    pub by: Option<String>,
    pub product: String,
    pub is_short: bool,
    /// It began earlier.
    pub is_continued: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub order: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    pub at: Timestamp,
    pub causes: Vec<Cause>,
    pub before: Headline,
    pub after: Headline,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Headline {
    pub oee: Option<f64>,
    pub pieces: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    LateEvents,
    Correction,
    Model,
    Entry,
}

/// The places around a machine, the nearest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing(pub Vec<Place>);

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Place {
    pub name: String,
    pub label: Option<String>,
    pub is_line: bool,
    pub lead: Option<String>,
    #[serde(default)]
    pub main_meter: Option<String>,
}

impl Cause {
    pub fn explain(all: &[Cause]) -> String {
        let sentence = |cause: &Cause| match cause {
            Cause::LateEvents => "events arrived late",
            Cause::Correction => "readings were corrected",
            Cause::Model => "the model was edited for the past",
            Cause::Entry => "an operator entered a reason, a product, an order or scrap",
        };
        Vec::from_iter(all.iter().map(sentence)).join("; ")
    }
}

impl Standing {
    pub fn is_in(&self, machine: &str, places: &[String]) -> bool {
        places.iter().any(|name| name == machine || self.0.iter().any(|place| place.name == *name))
    }

    /// Whether a machine counts for the outermost of the first `depth` places. A lead stands for its place.
    pub fn counts(&self, machine: &str, depth: usize) -> bool {
        let mut places = &self.0[..depth];
        while let Some((outer, inner)) = places.split_last() {
            places = match &outer.lead {
                None => inner,
                Some(lead) => match inner.iter().position(|place| place.name == *lead) {
                    Some(at) => &inner[..=at],
                    None => return lead == machine,
                },
            };
        }
        true
    }

    /// The same for its energy. A main meter stands for its place.
    pub fn energy_counts(&self, machine: &str, depth: usize) -> bool {
        let outermost = self.0[..depth].iter().rev().find_map(|place| place.main_meter.as_ref());
        outermost.is_none_or(|meter| meter == machine)
    }

    /// Without the labels.
    pub(super) fn hash(&self) -> u64 {
        self.0.iter().fold(0, |hash, place| {
            let lead = device_hash(place.lead.as_deref().unwrap_or_default());
            let hash = mix(mix(hash, device_hash(&place.name) ^ u64::from(place.is_line)), lead);
            place.main_meter.as_deref().map_or(hash, |meter| mix(hash, device_hash(meter)))
        })
    }
}

/// Version 0.4 refuses a longer list, but passes over unknown names.
impl Serialize for Place {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Place { name, label, is_line, lead, main_meter } = self;
        if main_meter.is_none() {
            return (name, label, is_line, lead).serialize(serializer);
        }
        let mut fields = serializer.serialize_map(Some(5))?;
        fields.serialize_entry("name", name)?;
        fields.serialize_entry("label", label)?;
        fields.serialize_entry("is_line", is_line)?;
        fields.serialize_entry("lead", lead)?;
        fields.serialize_entry("main_meter", main_meter)?;
        fields.end()
    }
}

impl Serialize for Part {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        struct Stored<'a>(&'a Totals);
        impl Serialize for Stored<'_> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                totals::Stored::serialize(self.0, serializer)
            }
        }
        let Part { product, totals, ranks, order, scrap_reasons, energy } = self;
        if order.is_none() && scrap_reasons.is_empty() && energy.is_none() {
            return (product, Stored(totals), ranks).serialize(serializer);
        }
        let mut fields = serializer.serialize_map(Some(5 + usize::from(energy.is_some())))?;
        fields.serialize_entry("product", product)?;
        fields.serialize_entry("totals", &Stored(totals))?;
        fields.serialize_entry("ranks", ranks)?;
        fields.serialize_entry("order", order)?;
        fields.serialize_entry("scrap_reasons", scrap_reasons)?;
        if energy.is_some() {
            fields.serialize_entry("energy", energy)?;
        }
        fields.end()
    }
}

impl Part {
    /// Empty without an order.
    pub fn order_name(&self) -> &str {
        self.order.as_ref().map_or("", |order| &order.name)
    }

    /// Its product and its order, by which a shift is divided.
    pub fn key(&self) -> (&str, &str) {
        (&self.product, self.order_name())
    }

    pub fn has_pieces(&self) -> bool {
        self.totals.pieces.is_some_and(|pieces| pieces != 0.0)
    }

    pub(super) fn add_rank(&mut self, more: Rank) {
        match self.ranks.binary_search_by(|rank| (rank.is_given, &rank.reason).cmp(&(more.is_given, &more.reason))) {
            Ok(at) => {
                let rank = &mut self.ranks[at];
                rank.stops += more.stops;
                rank.seconds += more.seconds;
                rank.is_continued |= more.is_continued;
            }
            Err(at) => self.ranks.insert(at, more),
        }
    }

    pub fn add(&mut self, more: Part) {
        self.totals.add(&more.totals);
        if let Some(energy) = &more.energy {
            self.energy.get_or_insert_default().add(energy);
        }
        more.ranks.into_iter().for_each(|rank| self.add_rank(rank));
        match (&mut self.order, more.order) {
            (Some(order), Some(more)) => order.add(&more),
            (order @ None, more) => *order = more,
            (Some(_), None) => {}
        }
        for (reason, pieces) in more.scrap_reasons {
            *self.scrap_reasons.entry(reason).or_default() += pieces;
        }
    }

    fn keep_longest(&mut self, count: usize) {
        let mut states = Vec::from_iter(std::mem::take(&mut self.totals.states));
        states.sort_by(|a, b| b.1.total_cmp(&a.1));
        for (at, (state, seconds)) in states.into_iter().enumerate() {
            self.totals.add_state(if at < count { &state } else { OTHERS }, seconds);
        }
        let mut ranks = std::mem::take(&mut self.ranks);
        ranks.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
        for (at, rank) in ranks.into_iter().enumerate() {
            self.add_rank(if at < count { rank } else { Rank { reason: OTHERS.to_owned(), ..rank } });
        }
        let mut reasons = Vec::from_iter(std::mem::take(&mut self.scrap_reasons));
        reasons.sort_by(|a, b| b.1.total_cmp(&a.1));
        for (at, (reason, pieces)) in reasons.into_iter().enumerate() {
            *self.scrap_reasons.entry(if at < count { reason } else { OTHERS.to_owned() }).or_default() += pieces;
        }
    }
}

impl Worked {
    /// Whether it has less of the same shift than `other`, and is no revision of that.
    pub(super) fn falls_short_of(&self, other: &Worked) -> bool {
        let since = self.revision.saturating_sub(other.revision) as usize;
        let is_revision =
            since > self.revisions.len() || since > 0 && self.revisions.iter().any(|of| of.before == other.headline());
        let extent = |worked: &Worked| {
            let no_data_s: f64 = worked.parts.iter().map(|part| part.totals.no_data_s).sum();
            (worked.headline().pieces, -no_data_s, worked.energy().read_s)
        };
        !is_revision && extent(self) < extent(other)
    }

    pub fn totals(&self) -> Totals {
        let mut all = Totals::default();
        self.parts.iter().for_each(|part| all.add(&part.totals));
        all
    }

    fn energy(&self) -> Energy {
        let mut all = Energy::default();
        self.parts.iter().filter_map(|part| part.energy.as_ref()).for_each(|energy| all.add(energy));
        all
    }

    pub(super) fn doubt(&mut self, metric: &str, doubt: Doubt) {
        match self.doubts.iter_mut().find(|(of, _)| of == metric) {
            Some((_, doubts)) => doubts.add(doubt),
            None => self.doubts.push((metric.to_owned(), Doubts::of(doubt))),
        }
    }

    pub fn headline(&self) -> Headline {
        let totals = self.totals();
        Headline { oee: totals.ratios().oee.filter(|_| self.label.is_some()), pieces: totals.pieces }
    }

    /// Whether a report shows the same for both. Doubts can end or begin without a revision.
    pub(super) fn has_figures_of(&self, other: &Worked) -> bool {
        if self.label.is_none() && other.label.is_none() {
            let pieces = |of: &Worked| Some(of.totals().pieces.unwrap_or(0.0));
            return is_near(pieces(self), pieces(other)) && is_near(self.energy().kwh, other.energy().kwh);
        }
        let is_same_rank = |(a, b): (&Rank, &Rank)| a.reason == b.reason && is_near(Some(a.seconds), Some(b.seconds));
        let is_same = |(a, b): (&Part, &Part)| {
            let has_ranks = a.ranks.len() == b.ranks.len() && a.ranks.iter().zip(&b.ranks).all(is_same_rank);
            let quantity = |part: &Part| part.order.as_ref().and_then(|order| order.quantity);
            let has_entries = a.key() == b.key() && quantity(a) == quantity(b) && a.scrap_reasons == b.scrap_reasons;
            let has_energy = Energy::are_alike(a.energy.as_ref(), b.energy.as_ref());
            has_entries && a.totals.has_figures_of(&b.totals) && has_ranks && has_energy
        };
        (&self.label, self.start, self.end, self.parts.len())
            == (&other.label, other.start, other.end, other.parts.len())
            && self.parts.iter().zip(&other.parts).all(is_same)
    }

    /// About its size, in memory and when stored.
    pub fn bytes(&self) -> usize {
        let of_part = |part: &Part| {
            let texts = part.totals.states.keys().chain(part.ranks.iter().map(|rank| &rank.reason));
            let texts = texts.chain(part.scrap_reasons.keys());
            let order = part.order.as_ref().map_or(0, |order| 3 * ENTRY_BYTES + order.name.len());
            let of_energy = part.energy.as_ref().map_or(0, |energy| 2 + energy.doubts.iter().count());
            let doubts = part.totals.doubts.iter().count() + of_energy;
            let lists: usize = texts.map(|text| ENTRY_BYTES + text.len()).sum();
            PART_BYTES + part.product.len() + order + lists + 2 * ENTRY_BYTES * doubts
        };
        self.parts.iter().map(of_part).sum()
    }

    /// Joins the shortest products, orders, states and reasons until it has at most this size, or nothing is left to join.
    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        for count in [500, 100, 20, 5, 0] {
            if self.bytes() <= bytes_max {
                return;
            }
            let mut lengths = Vec::from_iter(self.parts.iter().map(|part| part.totals.weights.length_s));
            lengths.sort_by(|a, b| b.total_cmp(a));
            let too_short = lengths.get(count).copied().unwrap_or(f64::MIN);
            let mut others = Part { product: OTHERS.to_owned(), ..Part::default() };
            let is_other = |part: &mut Part| part.totals.weights.length_s <= too_short || part.product == OTHERS;
            self.parts.extract_if(.., is_other).for_each(|part| others.add(part));
            if let Some(order) = &mut others.order {
                OTHERS.clone_into(&mut order.name);
                order.quantity = None;
            }
            if others.totals.weights.length_s > 0.0 {
                self.parts.insert(0, others);
            }
            self.parts.iter_mut().for_each(|part| part.keep_longest(count));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The machines of the hall that count for it. Its first line has `a` and `b`, and its second line `c`.
    fn counted(of_hall: Option<&str>, of_line: Option<&str>) -> String {
        let place = |name: &str, lead: Option<&str>| Place {
            name: name.to_owned(),
            label: None,
            is_line: name != "hall",
            lead: lead.map(str::to_owned),
            main_meter: None,
        };
        let counts = |machine: &&str| {
            let line = if *machine == "c" { place("second", None) } else { place("first", of_line) };
            Standing(vec![line, place("hall", of_hall)]).counts(machine, 2)
        };
        ["a", "b", "c"].into_iter().filter(counts).collect()
    }

    #[test]
    fn a_lead_stands_for_its_place_at_any_depth() {
        assert_eq!(counted(None, None), "abc");
        assert_eq!(counted(None, Some("a")), "ac");
        assert_eq!(counted(Some("b"), Some("a")), "b");
        assert_eq!(counted(Some("first"), Some("a")), "a");
        assert_eq!(counted(Some("first"), None), "ab");
    }

    fn metered(name: &str, main_meter: Option<&str>) -> Place {
        let main_meter = main_meter.map(str::to_owned);
        Place { name: name.to_owned(), label: None, is_line: name != "hall", lead: None, main_meter }
    }

    #[test]
    fn the_outermost_main_meter_stands_for_its_place() {
        let counted = |of_hall, of_line, depth| {
            let standing = Standing(vec![metered("line", of_line), metered("hall", of_hall)]);
            String::from_iter(["a", "b", "c"].into_iter().filter(|machine| standing.energy_counts(machine, depth)))
        };
        assert_eq!(counted(None, None, 2), "abc");
        assert_eq!(counted(None, Some("a"), 2), "a");
        assert_eq!(counted(Some("b"), Some("a"), 2), "b");
        assert_eq!(counted(Some("b"), Some("a"), 1), "a");
        assert_eq!(counted(Some("b"), None, 1), "abc");
    }

    #[test]
    fn version_0_4_reads_a_place_with_a_main_meter() {
        #[derive(Debug, PartialEq, Deserialize)]
        struct Earlier {
            name: String,
            label: Option<String>,
            is_line: bool,
            lead: Option<String>,
        }
        for place in [metered("line", None), metered("line", Some("a"))] {
            let bytes = rmp_serde::to_vec(&place).expect("a place");
            let earlier = Earlier { name: "line".to_owned(), label: None, is_line: true, lead: None };
            assert_eq!(rmp_serde::from_slice(&bytes).ok(), Some(earlier));
            assert_eq!(rmp_serde::from_slice(&bytes).ok(), Some(place));
        }
    }

    #[test]
    fn a_shift_with_thousands_of_states_keeps_the_longest_and_its_time() {
        let mut part = Part::default();
        part.totals.weights.length_s = 1.0;
        (1..=5000).for_each(|code| part.totals.add_state(&code.to_string(), code.into()));
        let mut worked = Worked { parts: vec![part], ..Worked::default() };
        worked.shrink_to(30_000);
        let states = worked.totals().states;
        assert_eq!((states.len(), states["5000"], states.values().sum()), (501, 5000.0, 12_502_500.0));
    }
}
