//! The two lines of the first site. What a machine reads is a function of the time, so its past meets its present.

use std::{fmt::Write, sync::LazyLock};

use anyhow::Context;
use millpond_client::node::HttpClient;
use millpond_core::{ids::device_hash, time::Timestamp};
use serde_json::{Value, json};

use super::foreign::Second;

const PLANT: &str = include_str!("plant.toml");
const MACHINE: &str = r#"state = "state"
states = { running = { kind = "running", label = "Running" }, waiting = { kind = "idle", label = "Waiting" }, setup = { kind = "setup", label = "Tool change" }, jam = { kind = "fault", label = "Jam" } }
pieces = "pieces"
scrap = "scrap"
product = "product"
target = 75
max_gap = "30m"
metrics.oil = { label = "Oil temperature", unit = "Cel", decimals = 1, high = 70 }"#;

const DAY_MINUTES: i64 = 24 * 60;
/// The plan of a machine repeats after this.
const PLAN_MINUTES: i64 = 11 * DAY_MINUTES;
/// The counters were 0 at the beginning of 2025.
const ZERO_MINUTE: i64 = 20_089 * DAY_MINUTES;
const PRODUCT_MINUTES: i64 = 330;
/// The pieces of a minute, for the two products of a line. The ideal cycles allow 24 and 20.
const PACES: [i64; 2] = [23, 19];
/// The counter of this machine has jumped a day before the demo begins.
const GLITCHES: &str = "hoods-press";
const GLITCH_PIECES: i64 = 65_000;
const HINT: &str = "Its counter jumped yesterday. Open Reports, 7 d, and choose Correct.";

pub static MACHINES: LazyLock<Vec<Machine>> = LazyLock::new(|| {
    let mut machines = Vec::new();
    for (number, (line, products)) in
        (1..).zip([("doors", ["Front door", "Rear door"]), ("hoods", ["Hood", "Trunk lid"])])
    {
        for kind in ["Press", "Trimmer", "Welder"] {
            let name = format!("{line}-{}", kind.to_lowercase());
            machines.push(Machine { plan: plan(&name), name, label: format!("{kind} {number}"), line, products });
        }
    }
    machines
});

pub struct Machine {
    pub name: String,
    label: String,
    line: &'static str,
    products: [&'static str; 2],
    /// One more than [`PLAN_MINUTES`].
    plan: Vec<Minute>,
}

#[derive(Clone, Copy)]
struct Minute {
    state: &'static str,
    product: usize,
    /// Since the beginning of the plan.
    pieces_before: i64,
    pieces: i64,
}

/// The same number below `limit` for the same name and time.
fn luck(name: &str, time: i64, limit: u64) -> i64 {
    (device_hash(&format!("{time} {name}")) % limit) as i64
}

fn plan(name: &str) -> Vec<Minute> {
    let mut plan = Vec::new();
    let mut pieces_before = 0;
    let mut stop = "jam";
    let mut stop_end = 0;
    // The machines of a line change their tools together.
    let offset = luck(name.split('-').next().unwrap_or(name), 0, 300);
    for minute in 0..=PLAN_MINUTES {
        if minute > stop_end && luck(name, minute, 41) == 0 {
            stop = if luck(name, -minute, 5) < 2 { "jam" } else { "waiting" };
            stop_end = minute + 2 + luck(name, -minute, 7);
        }
        let product = ((minute + offset) / PRODUCT_MINUTES % 2) as usize;
        let state = match (minute + offset) % PRODUCT_MINUTES {
            ..12 => "setup",
            _ if minute < stop_end => stop,
            _ => "running",
        };
        let pieces = if state == "running" { PACES[product] } else { 0 };
        plan.push(Minute { state, product, pieces_before, pieces });
        pieces_before += pieces;
    }
    plan
}

impl Machine {
    fn minute(&self, minute: i64) -> Minute {
        self.plan[(minute - ZERO_MINUTE).rem_euclid(PLAN_MINUTES) as usize]
    }

    fn pieces(&self, second: Second) -> i64 {
        let plans = (second / 60 - ZERO_MINUTE).div_euclid(PLAN_MINUTES);
        let minute = self.minute(second / 60);
        plans * self.plan[PLAN_MINUTES as usize].pieces_before
            + minute.pieces_before
            + minute.pieces * (second % 60) / 60
    }

    pub fn reading(&self, second: Second) -> Value {
        let Minute { state, product, .. } = self.minute(second / 60);
        let pieces = self.pieces(second);
        let wave = |period: f64| ((second + luck(&self.name, 0, 86_400)) as f64 / period).sin();
        let oil = 61.0 + 4.0 * wave(2900.0) + 1.5 * wave(610.0) + 0.5 * wave(130.0);
        let oil = (oil * 10.0).round() / 10.0;
        json!({"ts": second, "state": state, "product": self.products[product], "pieces": pieces, "scrap": pieces / 70, "oil": oil})
    }

    /// Each change of the state, and a reading every ten minutes. The last hours have more, for the chart.
    fn history(&self, start: i64, end: i64, has_glitch: bool) -> Vec<Value> {
        let runs_through = |minute: &i64| minute % 10 == 0 && (-20..20).all(|by| self.minute(minute + by).pieces > 0);
        let glitch = (end - DAY_MINUTES..end).find(runs_through).filter(|_| has_glitch);
        let mut events = Vec::new();
        for minute in start..=end {
            let every = if end - minute < 250 { 2 } else { 10 };
            if minute % every != 0 && self.minute(minute).state == self.minute(minute - 1).state {
                continue;
            }
            let mut event = self.reading(60 * minute);
            event["device"] = self.name.as_str().into();
            if glitch.is_some_and(|glitch| minute < glitch) {
                event["pieces"] = (self.pieces(60 * minute) - GLITCH_PIECES).into();
            }
            events.push(event);
        }
        events
    }

    /// What operators have said about the longer stops.
    fn reasons(&self, start: i64, end: i64) -> Vec<Value> {
        let minutes = Vec::from_iter(start..end);
        let stays = minutes.chunk_by(|a, b| self.minute(*a).state == self.minute(*b).state);
        let reason = |stay: &[i64]| {
            let reasons = match self.minute(stay[0]).state {
                "jam" => ["sheet", "sheet", "tool-broken"],
                "waiting" => ["material", "material", "container"],
                _ => return None,
            };
            let reason = reasons[luck(&self.name, stay[0], 3) as usize];
            Some(json!({"start": 60_000 * stay[0], "end": 60_000 * (stay[0] + stay.len() as i64), "reason": reason}))
        };
        stays.filter(|stay| stay.len() > 4).filter_map(reason).collect()
    }
}

/// The part of the configuration.
pub fn text() -> String {
    let mut text = PLANT.to_owned();
    for Machine { name, label, line, products: [first, second], .. } in MACHINES.iter() {
        let _ = writeln!(text, "\n[[plant.machines]]\nname = {name:?}\nlabel = {label:?}\nplace = {line:?}\n{MACHINE}");
        let _ = writeln!(text, "cycle = \"2500ms\"\ncycles = {{ {first:?} = \"2500ms\", {second:?} = \"3s\" }}");
    }
    text
}

/// Stores the last eight days, so that a report of a week is whole. An earlier run may have stored their beginning.
pub async fn store_history(admin: &HttpClient, now: Timestamp) -> anyhow::Result<()> {
    let end = now.as_millis() / 60_000;
    for machine in MACHINES.iter() {
        let name = &machine.name;
        let newest = admin.get(&format!("/v1/query?device_id={name}&metric=oil&start=0&order=desc&limit=1")).await?;
        let newest = newest["points"][0][0].as_i64().map(|ms| ms / 60_000);
        let start = newest.map_or(0, |newest| newest + 1).max(end - 8 * DAY_MINUTES);
        let has_glitch = newest.is_none() && name == GLITCHES;
        for events in machine.history(start, end, has_glitch).chunks(2000) {
            admin.post("/v1/telemetry", &events.into()).await.context("the history of the plant was refused")?;
        }
        // The newest stops are left to the visitor.
        for reason in machine.reasons(start.max(end - DAY_MINUTES / 2), end - 60) {
            admin.post(&format!("/v1/devices/{name}/stops"), &reason).await?;
        }
        if has_glitch {
            let alert = json!({"device_id": name, "rule": "counter-jumped", "severity": "info", "message": HINT});
            admin.post("/v1/alerts", &alert).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_rises_by_single_pieces_also_where_its_plan_repeats() {
        let border = 60 * (ZERO_MINUTE + 70 * PLAN_MINUTES);
        for machine in MACHINES.iter() {
            let rise = |second: Second| machine.pieces(second + 1) - machine.pieces(second);
            assert!((border - 7200..border + 7200).all(|second| (0..=1).contains(&rise(second))));
        }
    }
}
