//! A company whose true figures are known: plants of any size, with the same names for their machines.
//!
//! What a machine reads is a function of the seed and the second, so its past meets its present, and a figure needs no
//! readings. The simulation, the demo, and through `millpond sim company` the tests and benchmarks, all use it.

mod machine;
#[cfg(test)]
mod tests;
mod week;

use millpond_core::{plant::clock::Clock, time::Timestamp};
use toml::{Table, toml};

pub use self::{
    machine::{Figures, Machine, Message, Sending, Tags, tag},
    week::State,
};

/// By its number since 1970.
pub type Second = i64;

pub const HOUR: Second = 3600;
pub const DAY: Second = 24 * HOUR;
/// The names and time zones of the usual plants.
pub const PLANTS: [(&str, &str); 2] = [("mill", "Europe/Berlin"), ("forge", "America/Chicago")];

/// With the hours at which they begin.
const SHIFTS: [(&str, i64); 3] = [("early", 6), ("late", 14), ("night", 22)];

#[derive(Clone, Debug)]
pub struct Plant {
    pub seed: u64,
    pub name: String,
    pub zone: String,
    pub machines: usize,
    pub works_on_weekends: bool,
}

impl Plant {
    pub fn machines(&self) -> Vec<Machine> {
        (0..self.machines).map(|number| Machine::new(self, number)).collect()
    }

    /// The time zone, topics, shifts, lines and machines, for the configuration of its nodes.
    pub fn config(&self) -> Table {
        let week = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
        let days = if self.works_on_weekends { &week[..] } else { &week[..5] };
        let shift = |(name, hour): (&str, i64)| {
            let hours = format!("{hour:02}:00-{:02}:00", (hour + 8) % 24);
            toml! { name = name hours = hours days = (days.to_vec()) }
        };
        let shifts = SHIFTS.map(shift).to_vec();
        let machines = self.machines();
        let line = |of: &[Machine]| toml! { name = (of[0].line.as_str()) lead = (of[0].name.as_str()) };
        let places = Vec::from_iter(machines.chunk_by(|a, b| a.line == b.line).map(line));
        let machines = Vec::from_iter(machines.iter().map(Machine::entry));
        toml! {
            ingest = { time_zone = (self.zone.as_str()) }
            mqtt = { topics = [{ pattern = "plant/{line}/{device}/{metric}" }] }
            plant = { shifts = shifts, places = places, machines = machines }
        }
    }
}

pub fn second_of(time: Timestamp) -> Second {
    time.as_millis().div_euclid(1000)
}

/// The last change of shifts before a second. So the second of a change still belongs to the shift that ends.
fn shift_start(clock: &Clock, second: Second) -> Second {
    let today = clock.date(Timestamp::from_millis(1000 * second));
    let starts = [today.plus(-1), today].map(|date| SHIFTS.map(|(_, hour)| second_of(clock.time(date, hour * HOUR))));
    starts.into_iter().flatten().rfind(|start| *start < second).unwrap_or(second)
}
