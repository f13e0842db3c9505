//! The figures of one machine at one node, compared with the readings that this node lists.

use serde_json::Value;

use super::{Found, items, points, response, warns};
use crate::{
    company::{DAY, Second, tag},
    witness::plant::{Look, Published, Question, Refusal, Vantage},
};

/// A machine that is polled has been so within this time.
const POLLED_WITHIN: Second = 20;

/// `all` has the looks at the other machines too.
pub(super) fn check(look: &Look, published: Option<&[Published]>, all: &[&Look], found: &mut Found) {
    for (question, response) in &look.responses {
        match response {
            Ok(response) => _ = Answer { look, published, all, response, found }.check(*question),
            Err(refusal) if may_refuse(look, *question, refusal, all) => {}
            Err(refusal) if *question == Question::SumForTenant => {
                found.add(look, "users of a tenant are refused", &refusal.text)
            }
            Err(refusal) => found.add(look, "questions fail", &format!("{question:?}, {}", refusal.text)),
        }
    }
}

/// A node may say that it has nothing of a machine, that it does not offer a way for other sites, or that a name is
/// ambiguous.
fn may_refuse(look: &Look, question: Question, refusal: &Refusal, all: &[&Look]) -> bool {
    // A site that lacks events waits for them before it stores and delivers a shift.
    let lacks_events = |other: &&Look| {
        let is_at_site = other.vantage == Vantage::Own && other.site == look.site;
        is_at_site && response(other, Question::List(tag::ENERGY)).is_some_and(warns)
    };
    let is_optional = match question {
        Question::AllSites | Question::SumByPattern | Question::Newest => look.vantage != Vantage::Own,
        Question::Report if look.vantage == Vantage::Cloud => all.iter().any(lacks_events),
        Question::Report => look.vantage == Vantage::OtherSite,
        _ => false,
    };
    let has_nothing = numbers(look, tag::ENERGY).is_none_or(|listed| listed.is_empty());
    match refusal.status {
        Some(404) => is_optional || has_nothing,
        Some(400 | 409 | 422) => is_optional,
        _ => false,
    }
}

/// The list of a tag, by seconds.
fn numbers(look: &Look, tag: &'static str) -> Option<Vec<(Second, f64)>> {
    let listed = points(response(look, Question::List(tag))?);
    Some(listed.into_iter().filter_map(|(ms, value)| Some((ms / 1000, value.as_f64()?))).collect())
}

fn pieces(look: &Look) -> Option<f64> {
    let listed = numbers(look, tag::PIECES)?;
    Some(listed.last()?.1 - listed.first()?.1)
}

/// Of all steps in all series.
fn total(response: &Value) -> f64 {
    let series = items(&response["series"]).chain([response]);
    series.flat_map(points).filter_map(|(_, value)| value.as_f64()).fold(0.0, |sum, value| sum + value)
}

struct Answer<'a> {
    look: &'a Look,
    published: Option<&'a [Published]>,
    all: &'a [&'a Look],
    response: &'a Value,
    found: &'a mut Found,
}

impl Answer<'_> {
    /// `None`: there is nothing to compare it with.
    fn check(&mut self, question: Question) -> Option<()> {
        let look = self.look;
        let energy = numbers(look, tag::ENERGY)?;
        let sum = energy.iter().map(|(_, amount)| amount).sum();
        let total = total(self.response);
        match question {
            Question::List(_) => {}
            Question::Sum | Question::SumForTenant => self.compare("sums", total, sum),
            Question::SumByPattern => self.compare("sums by a pattern", total, sum),
            Question::Export => self.compare("exports", total, sum),
            Question::Promql => {
                let values = items(&self.response["data"]["result"]).filter_map(|series| series["value"][1].as_str());
                self.compare("sums of PromQL", values.filter_map(|text| text.parse::<f64>().ok()).sum(), sum);
            }
            Question::Increase(tag::ENERGY) => self.compare("increases of an amount", total, sum),
            Question::Increase(tag::PIECES) => self.compare("increases of a counter", total, pieces(look)?),
            Question::Increase(_) => {
                self.has_all_pieces().then_some(())?;
                self.compare("increases of a cleared counter", total, pieces(look)?);
            }
            Question::AllSites => {
                let is_namesake = |other: &&&Look| {
                    (&other.node, &other.tenant, &other.machine) == (&look.node, &look.tenant, &look.machine)
                };
                let of_all = self.all.iter().filter(is_namesake).map(|other| pieces(other)).sum::<Option<f64>>()?;
                self.compare("totals over sites", total, of_all);
            }
            Question::Window => self.window(&energy),
            Question::Report => self.report()?,
            Question::Newest => self.newest(&energy)?,
        }
        Some(())
    }

    fn compare(&mut self, what: &str, answered: f64, listed: f64) {
        let is_doubted = items(&self.response["warnings"]).any(|warning| !warning["doubt"].is_null());
        let list_warns = response(self.look, Question::List(tag::ENERGY)).is_some_and(warns);
        // A pane or a stored shift outlasts the loss of its events.
        let lacks_events = list_warns || self.found.incomplete.contains(&self.look.machine);
        let outlasts = lacks_events && self.response.get("points").or(self.response.get("series")).is_none();
        // So does the pane of a clone, and no node can compare the events that it has not delivered.
        let is_uncompared = items(&self.response["warnings"])
            .any(|warning| warning["missing"] == "panes" && !warning["before"].is_null());
        let may_be_more = outlasts || is_uncompared || self.found.doubled.contains(&self.look.machine);
        let is_less = answered < listed;
        if (answered - listed).abs() < 0.5 {
            self.found.compared += 1;
        } else if !(is_doubted || is_less && warns(self.response) || !is_less && may_be_more) {
            let what = format!("{what} are {} their list", if is_less { "below" } else { "above" });
            self.found.add(self.look, &what, &format!("{answered} for {listed}"));
        }
    }

    /// Without the readings at the changes of shifts, nothing tells what a shift has made.
    fn has_all_pieces(&self) -> bool {
        let listed = numbers(self.look, tag::PIECES).unwrap_or_default();
        let sent =
            self.published.map(|all| all.iter().filter(|message| message.tags.contains_key(tag::PIECES)).count());
        let has_past = !self.look.times.has_past() || listed.iter().any(|(at, _)| *at == self.look.times.past_end);
        has_past && sent == Some(listed.len())
    }

    fn window(&mut self, energy: &[(Second, f64)]) {
        let response = self.response;
        let of = |aggregate: &str| -> f64 {
            items(&response["panes"]).filter_map(|pane| pane["metrics"][tag::ENERGY][aggregate].as_f64()).sum()
        };
        let amounts = energy.iter().filter(|(at, _)| *at >= self.look.times.start).map(|(_, amount)| *amount);
        let listed = amounts.clone().sum();
        // An increase has the reading at the end of its range, and a sum the one at its start.
        let at_border = amounts.fold(0.0, f64::max);
        self.compare("sums of panes", of("sum"), listed);
        if (of("increase") - of("sum")).abs() > at_border {
            let example = format!("{} for {}", of("increase"), of("sum"));
            self.found.add(self.look, "panes take an amount for a counter", &example);
        }
    }

    fn report(&mut self) -> Option<()> {
        self.has_all_pieces().then_some(())?;
        let listed = numbers(self.look, tag::PIECES)?;
        let at = |second: Second| listed.iter().find(|(at, _)| *at == second).map(|(_, pieces)| *pieces);
        let made = at(self.look.times.past_end)? - at(self.look.times.past_start)?;
        let row = items(&self.response["rows"]).find(|row| row["name"] == *self.look.machine);
        self.compare("reports", row.and_then(|row| row["pieces"].as_f64()).unwrap_or_default(), made);
        Some(())
    }

    /// The heartbeat tells of which second a value is.
    fn newest(&mut self, energy: &[(Second, f64)]) -> Option<()> {
        let response = self.response;
        let value = |tag: &str| {
            let entry = items(&response["values"]).find(|entry| entry["metric"] == tag && entry["quality"].is_null());
            entry?["value"].as_f64()
        };
        let age = (self.look.asked + 1 - value(tag::HEARTBEAT)? as i64).rem_euclid(DAY);
        let last = numbers(self.look, tag::PIECES)?.last()?.1;
        self.found.compared += 1;
        if warns(response) {
            return None;
        }
        if self.published.is_some() && value(tag::PIECES)? != last {
            let example = format!("{} pieces for {last}", value(tag::PIECES)?);
            self.found.add(self.look, "newest values are not the last of their list", &example);
        } else if self.published.is_none() && age > POLLED_WITHIN && !energy.is_empty() {
            self.found.add(self.look, "newest values are old", &format!("by {age} s"));
        }
        Some(())
    }
}
