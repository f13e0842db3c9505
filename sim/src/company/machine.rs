//! A machine of the company: its tags, how it sends them, and its true figures.

use millpond_core::{ids::device_hash, plant::clock::Clock};
use serde::Serialize;
use serde_json::{Map, Value, json};
use toml::{Table, toml};

use super::{
    Plant, Second, shift_start,
    week::{State, Week},
};
use crate::fleet::noise::Noise;

pub type Tags = Map<String, Value>;

/// The tags that every machine has.
pub mod tag {
    pub const STATE: &str = "state";
    pub const PRODUCT: &str = "product";
    pub const PIECES: &str = "pieces";
    pub const SCRAP: &str = "scrap";
    pub const OIL: &str = "oil";
    /// Text that mostly looks like a number.
    pub const ORDER: &str = "order";
    /// A counter that is cleared with each shift.
    pub const SHIFT_PIECES: &str = "shift_pieces";
    /// The amount since the reading before.
    pub const ENERGY: &str = "energy_wh";
    /// The second of the day in UTC.
    pub const HEARTBEAT: &str = "heartbeat";
}

const KINDS: [&str; 3] = ["Press", "Trimmer", "Welder"];
const LINES: [(&str, [&str; 2]); 2] = [("doors", ["Front door", "Rear door"]), ("hoods", ["Hood", "Trunk lid"])];
const TAGS_MIN: u64 = 50;
const TAGS_MAX: u64 = 200;
const PIECES_PER_SCRAP: i64 = 70;
/// In a second. A running machine takes both.
const BASE_WH: i64 = 1;
const RUNNING_WH: i64 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantArray)]
pub enum Sending {
    /// All tags in one message.
    Json,
    /// The tags that have changed, in one message.
    Changes,
    /// Each tag that has changed, on a retained topic of its own.
    Topics,
    /// All tags without a time, when it is asked.
    Polled,
}

#[derive(Clone, Debug)]
pub struct Machine {
    pub name: String,
    pub line: String,
    pub sending: Sending,
    label: String,
    products: [&'static str; 2],
    tags: usize,
    seed: u64,
    clock: Clock,
    week: Week,
}

/// For MQTT.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    pub topic: String,
    pub payload: String,
    pub is_retained: bool,
    /// What it says.
    pub second: Second,
    pub tags: Tags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Figures {
    pub pieces: i64,
    pub scrap: i64,
    pub running_s: i64,
    pub energy_wh: i64,
}

impl Machine {
    pub(super) fn new(plant: &Plant, number: usize) -> Machine {
        let of_plant = plant.seed ^ device_hash(&plant.name);
        let mut noise = Noise::new(of_plant, 1, number as u64);
        let kind = KINDS[number % KINDS.len()];
        let line_number = number / KINDS.len();
        let (line, products) = LINES[line_number % LINES.len()];
        let line = match line_number / LINES.len() {
            0 => line.to_owned(),
            hall => format!("{line}{}", hall + 1),
        };
        let clock = Clock::new(Some(&plant.zone));
        let sendings = <Sending as strum::VariantArray>::VARIANTS;
        Machine {
            name: format!("{line}-{}", kind.to_lowercase()),
            label: format!("{kind} {}", line_number + 1),
            sending: sendings[number % sendings.len()],
            tags: (TAGS_MIN + noise.next() % (TAGS_MAX - TAGS_MIN + 1)) as usize,
            seed: noise.next(),
            week: Week::new(&clock, plant.works_on_weekends, Noise::new(of_plant, 2, line_number as u64), noise),
            line,
            products,
            clock,
        }
    }

    pub fn state(&self, second: Second) -> State {
        self.week.at(second).state
    }

    pub fn pieces(&self, second: Second) -> i64 {
        self.week.at(second).pieces
    }

    /// The last change of shifts before a second.
    pub fn shift_start(&self, second: Second) -> Second {
        shift_start(&self.clock, second)
    }

    pub fn figures(&self, start: Second, end: Second) -> Figures {
        let before = self.week.at(start);
        let after = self.week.at(end);
        let running_s = after.running_s - before.running_s;
        Figures {
            pieces: after.pieces - before.pieces,
            scrap: after.pieces / PIECES_PER_SCRAP - before.pieces / PIECES_PER_SCRAP,
            running_s,
            energy_wh: BASE_WH * (end - start) + RUNNING_WH * running_s,
        }
    }

    /// The tags that screens and reports read.
    pub fn shown_tags(&self, second: Second) -> Tags {
        let moment = self.week.at(second);
        let oil = 61.0 + 4.0 * self.wave(second, 9000) + 1.5 * self.wave(second, 1900) + 0.5 * self.wave(second, 400);
        let mut tags = Tags::new();
        tags.insert(tag::STATE.into(), <&str>::from(moment.state).into());
        tags.insert(tag::PRODUCT.into(), self.products[moment.product()].into());
        tags.insert(tag::PIECES.into(), moment.pieces.into());
        tags.insert(tag::SCRAP.into(), (moment.pieces / PIECES_PER_SCRAP).into());
        tags.insert(tag::OIL.into(), ((oil * 10.0).round() / 10.0).into());
        tags
    }

    /// All of [`tag`], in a reading that comes `every` seconds after the one before.
    pub fn common_tags(&self, second: Second, every: Second) -> Tags {
        let order = match self.week.at(second).order {
            number if number % 4 == 0 => format!("A-{number}"),
            number => format!("{number}.10"),
        };
        let mut tags = self.shown_tags(second);
        tags.insert(tag::ORDER.into(), order.into());
        tags.insert(tag::SHIFT_PIECES.into(), self.figures(self.shift_start(second), second).pieces.into());
        tags.insert(tag::ENERGY.into(), self.figures(second - every, second).energy_wh.into());
        tags.insert(tag::HEARTBEAT.into(), second.rem_euclid(super::DAY).into());
        tags
    }

    /// Of the further tags, a tenth change each second, a fifth twice a minute, and the others each hour.
    pub fn all_tags(&self, second: Second, every: Second) -> Tags {
        let mut tags = self.common_tags(second, every);
        for number in 0..self.tags - tags.len() {
            let holds = match number % 10 {
                0 => 1,
                1 | 2 => 30,
                _ => super::HOUR,
            };
            let level = Noise::new(self.seed, 0, number as u64).next() % 800;
            let change = (second + level as i64).div_euclid(holds);
            let tenths = level + Noise::new(self.seed, number as u64 + 1, change as u64).next() % 20;
            tags.insert(format!("unit{}_tag{}", number / 10, number % 10), (tenths as f64 / 10.0).into());
        }
        tags
    }

    /// What it publishes at a second. Its first reading has all tags.
    pub fn messages(&self, second: Second, every: Second, is_first: bool) -> Vec<Message> {
        let mut tags = self.all_tags(second, every);
        if self.sending != Sending::Json && !is_first {
            let before = self.all_tags(second - every, every);
            tags.retain(|name, value| name == tag::ENERGY || before[name] != *value);
        }
        let of_tag = |(name, value): (String, Value)| Message {
            topic: format!("plant/{}/{}/{name}", self.line, self.name),
            payload: json!({ "ts": 1000 * second, "value": value }).to_string(),
            is_retained: true,
            second,
            tags: Tags::from_iter([(name, value)]),
        };
        match self.sending {
            Sending::Json | Sending::Changes => vec![self.message(second, tags)],
            Sending::Topics => tags.into_iter().map(of_tag).collect(),
            Sending::Polled => Vec::new(),
        }
    }

    /// One message with these tags.
    pub fn message(&self, second: Second, tags: Tags) -> Message {
        let mut payload = Value::from(tags.clone());
        payload["ts"] = (1000 * second).into();
        let topic = format!("devices/{}/telemetry", self.name);
        Message { topic, payload: payload.to_string(), is_retained: false, second, tags }
    }

    /// The same for `/v1/telemetry`.
    pub fn event(&self, second: Second, mut tags: Tags) -> Value {
        tags.insert("device".into(), self.name.as_str().into());
        tags.insert("ts".into(), (1000 * second).into());
        tags.into()
    }

    /// For `plant.machines`.
    pub fn entry(&self) -> Table {
        let cycles = self.products.into_iter().zip(["2500ms", "3s"]);
        let cycles = Table::from_iter(cycles.map(|(product, cycle)| (product.to_owned(), cycle.into())));
        toml! {
            name = (self.name.as_str())
            label = (self.label.as_str())
            place = (self.line.as_str())
            state = (tag::STATE)
            pieces = (tag::PIECES)
            scrap = (tag::SCRAP)
            product = (tag::PRODUCT)
            cycle = "2500ms"
            cycles = cycles
            target = 75
            max_gap = "30m"
            states.running = { kind = "running", label = "Running" }
            states.waiting = { kind = "idle", label = "Waiting" }
            states.setup = { kind = "setup", label = "Tool change" }
            states.jam = { kind = "fault", label = "Jam" }
            states.off = { kind = "planned_stop", label = "Off" }
            metrics.oil = { label = "Oil temperature", unit = "Cel", decimals = 1, high = 70 }
            metrics.energy_wh = { label = "Energy", unit = "Wh", kind = "amount" }
        }
    }

    /// From -1 to 1, and smooth over `period`.
    fn wave(&self, second: Second, period: Second) -> f64 {
        let level = |step: i64| Noise::new(self.seed, period as u64, step as u64).between(-1.0, 1.0);
        let step = second.div_euclid(period);
        let part = second.rem_euclid(period) as f64 / period as f64;
        level(step) + (level(step + 1) - level(step)) * part * part * (3.0 - 2.0 * part)
    }
}
