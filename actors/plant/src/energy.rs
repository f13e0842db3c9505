//! What a meter has counted. Unlike pieces, it adds up over all machines of a place, and also counts outside the shifts.

use millpond_core::signal::{Doubts, NOTICEABLE, Reason};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::totals::is_near;

/// Stored days have it by position, so new fields come last, with a default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Energy {
    /// `None` without a reading of the meter.
    pub kwh: Option<f64>,
    /// The part of it while the machine stood. `None` for one whose stops are not known.
    pub idle_kwh: Option<f64>,
    /// So much more or less may have been used while it stood.
    pub estimated_kwh: f64,
    pub length_s: f64,
    /// The part of that time between the first reading and the end of the last one.
    pub read_s: f64,
    /// Amounts are kWh.
    pub doubts: Doubts,
}

/// The energy of a row of a report. Without a meter it has no fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct EnergyFigures {
    /// Within and outside the shifts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub energy_total_kwh: Option<f64>,
    /// Within the shifts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub energy_kwh: Option<f64>,
    /// The part of `energy_kwh` while machines stood.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub energy_idle_kwh: Option<f64>,
    /// Outside the shifts. Shifts, products and orders have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub energy_outside_kwh: Option<f64>,
    /// `energy_kwh` divided by `pieces`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kwh_per_piece: Option<f64>,
    /// Why these figures may be wrong by one percent or more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub energy_approximate: Option<String>,
    /// Why `energy_idle_kwh` may be wrong by one percent of `energy_kwh` or more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub energy_idle_approximate: Option<String>,
    /// The number of the machines of a place that have no meter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub without_meter: Option<usize>,
}

fn sum(a: Option<f64>, b: Option<f64>) -> Option<f64> {
    a.into_iter().chain(b).reduce(|a, b| a + b)
}

impl Energy {
    pub fn add(&mut self, more: &Energy) {
        self.kwh = sum(self.kwh, more.kwh);
        self.idle_kwh = sum(self.idle_kwh, more.idle_kwh);
        self.estimated_kwh += more.estimated_kwh;
        self.length_s += more.length_s;
        self.read_s += more.read_s;
        self.doubts.add_all(&more.doubts);
    }

    /// Why `kwh` may be wrong by one percent or more.
    pub fn approximation(&self) -> Option<String> {
        let unread = 1.0 - self.read_s / self.length_s;
        if unread >= NOTICEABLE {
            return Some(format!("{:.0} % of the time has no readings of a meter", unread * 100.0));
        }
        let noticeable = NOTICEABLE * self.kwh.unwrap_or(0.0).abs();
        let is_doubted = !self.doubts.is_empty() && self.doubts.amount().is_none_or(|amount| amount >= noticeable);
        is_doubted.then(|| Vec::from_iter(self.doubts.reasons().into_iter().map(Reason::explanation)).join("; "))
    }

    /// The same for `idle_kwh`, measured by `kwh`.
    pub fn idle_approximation(&self) -> Option<String> {
        let is_estimated = self.estimated_kwh > NOTICEABLE * self.kwh.unwrap_or(0.0).abs();
        is_estimated.then(|| "the readings do not always tell whether the machine stood or ran".to_owned())
    }

    /// Apart from rounding.
    pub(super) fn are_alike(one: Option<&Energy>, other: Option<&Energy>) -> bool {
        let is_alike = |of: fn(&Energy) -> Option<f64>| is_near(one.and_then(of), other.and_then(of));
        is_alike(|energy| energy.kwh) && is_alike(|energy| energy.idle_kwh)
    }
}

impl EnergyFigures {
    pub fn of(within: &Energy, outside: &Energy, pieces: Option<f64>) -> EnergyFigures {
        let mut all = within.clone();
        all.add(outside);
        let made = pieces.filter(|pieces| *pieces > 0.0);
        let energy_approximate = within.approximation().or_else(|| all.approximation());
        EnergyFigures {
            energy_total_kwh: all.kwh,
            energy_kwh: within.kwh,
            energy_idle_kwh: within.idle_kwh,
            energy_outside_kwh: outside.kwh,
            kwh_per_piece: within.kwh.zip(made).map(|(kwh, pieces)| kwh / pieces),
            energy_idle_approximate: within.idle_approximation(),
            energy_approximate,
            without_meter: None,
        }
    }

    /// Whether a meter belongs to the row, also one without readings.
    pub fn has_meter(&self) -> bool {
        self.energy_total_kwh.is_some() || self.energy_approximate.is_some()
    }
}
