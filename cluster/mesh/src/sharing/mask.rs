//! Masks for values that another site may not see unchanged. Metrics can be dropped, replaced by tokens or rounded, and
//! device names can be replaced by tokens.
//!
//! | how | effect on a masked metric |
//! |---|---|
//! | `drop` | it is removed |
//! | `token` | text and bytes are replaced by an irreversible token. It is the same for the same value, and different
//! for each trusted site. Numbers are removed |
//! | `round` | numbers are rounded to the given digits; text, bytes and booleans are removed |
//!
//! With `device`, the device names are also replaced by tokens, wherever a record contains one. If several masks apply
//! to a metric of a device, the strictest one counts: `drop`, then `token`, then the fewest digits.
//!
//! A value is also masked where it appears in panes, late events and alerts. The pane of a group is computed from all
//! of its devices, so it is masked if any of them is. In partial aggregates, only rounding is possible. An alert on a
//! masked metric keeps only its times. Its facts, which can be computed from any metric, remain only if its device has
//! no mask. A property of a twin is removed if a part of its path is the name of a masked metric. Records that cannot
//! be decoded are not sent.
//!
//! A mask does not hide that there was an event and when, that an alert fired, or values from which a masked one can be
//! computed. The results of streams get the masks of their inputs.

mod act;
mod block;
mod inherited;
#[cfg(test)]
mod tests;

use std::fmt;

use bytes::Bytes;
use millpond_core::{
    alert::Alert,
    block::Decoder,
    correction::{Action, Correction},
    description::rows::Content,
    record::{self, Home, LeftOut, RecordKind},
    signal::Datum,
    window::{LateEvent, Pane},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub use self::act::Masking;
use self::act::{Act, Who};
use super::policy::{ByDevice, KeyOf, all_devices};
use crate::{twins::Reported, wire::Record};

/// Maximum number of digits after the decimal point, and before it for negative values.
pub const DIGITS_MAX: i8 = 12;

/// One mask.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mask {
    /// Patterns of device names, with `*` for any run of characters.
    #[serde(default = "all_devices")]
    pub devices: Vec<String>,
    /// Patterns of metric names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<String>,
    pub how: How,
    /// For `round`: the number of digits after the decimal point, or before it if negative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digits: Option<i8>,
    /// For `token`: also replaces the device names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub device: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum How {
    Drop,
    Token,
    Round,
}

impl Mask {
    /// Returns what is wrong with the mask.
    pub fn problem(&self) -> Option<String> {
        let digits = self.digits.unwrap_or(0);
        let wrong = if self.metrics.is_empty() && !self.device {
            "a mask needs `metrics`"
        } else if self.device && self.how != How::Token {
            "device names can only be replaced by tokens: `device` needs how = \"token\""
        } else if self.digits.is_some() && self.how != How::Round {
            "`digits` needs how = \"round\""
        } else if !(-DIGITS_MAX..=DIGITS_MAX).contains(&digits) {
            "`digits` must be from -12 to 12"
        } else {
            return None;
        };
        Some(wrong.to_owned())
    }
}

pub const MASK_EXAMPLES: &str = "for example drop:operator*, token:badge@press-*, round/1:temperature, names@press-*";

/// The form that people write: `HOW:METRIC,…@DEVICE,…`.
impl std::str::FromStr for Mask {
    type Err = String;

    fn from_str(text: &str) -> Result<Mask, String> {
        let (rest, devices) = text.split_once('@').unwrap_or((text, "*"));
        let (how, metrics) = rest.split_once(':').unwrap_or((rest, ""));
        let (how, digits) = how.split_once('/').map_or((how, None), |(how, digits)| (how, Some(digits)));
        let list =
            |text: &str| text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect();
        let (how, device) = match how {
            "drop" => (How::Drop, false),
            "token" => (How::Token, false),
            "round" => (How::Round, false),
            "names" => (How::Token, true),
            _ => return Err("a mask begins with drop, token, round or names".to_owned()),
        };
        let digits = digits.map(str::parse).transpose().map_err(|_| "the digits are not a number")?;
        let mask = Mask { devices: list(devices), metrics: list(metrics), how, digits, device };
        mask.problem().map_or(Ok(mask), Err)
    }
}

impl fmt::Display for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how = match self.how {
            How::Drop => "drop".to_owned(),
            How::Token if self.device => "names".to_owned(),
            How::Token => "token".to_owned(),
            How::Round => format!("round/{}", self.digits.unwrap_or(0)),
        };
        let metrics = if self.metrics.is_empty() { String::new() } else { format!(":{}", self.metrics.join(",")) };
        write!(f, "{how}{metrics}@{}", self.devices.join(","))
    }
}

/// The masks for a site.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Masks {
    pub masks: Vec<Mask>,
    /// The key for creating tokens. With it, one can check whether a token stands for a guessed text.
    pub secret: [u8; 32],
}

impl Masks {
    pub fn is_empty(&self) -> bool {
        self.masks.is_empty()
    }

    /// Whether a secret is needed.
    pub fn has_tokens(&self) -> bool {
        self.masks.iter().any(|mask| mask.how == How::Token)
    }
}

impl fmt::Debug for Masks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.masks).finish()
    }
}

/// The result of masking a part of a record.
enum Masked<T> {
    Same(T),
    Changed(T),
    Gone,
}

impl Masking {
    /// Masks a record that the sharing policy permits. `None` if nothing of it remains.
    pub fn record(&self, record: Record, by_device: &ByDevice, decoder: &mut Decoder) -> Option<Record> {
        match record.kind {
            RecordKind::Events => self.block(record, decoder),
            RecordKind::Panes => list(record, |pane| self.pane(pane, by_device)),
            RecordKind::Alerts => list(record, |alert| self.alert(alert, by_device)),
            RecordKind::Late => list(record, |event| self.late(event)),
            RecordKind::Homes => list(record, |home: Home| match self.name(&home.device) {
                Some(device) => Masked::Changed(Home { device, ..home }),
                None => Masked::Same(home),
            }),
            RecordKind::LeftOut => list(record, |left: LeftOut| match self.name(&left.device) {
                Some(device) => Masked::Changed(LeftOut { device, ..left }),
                None => Masked::Same(left),
            }),
            RecordKind::Twin => list(record, |twin| self.twin(twin)),
            RecordKind::DropRange => Some(record),
            RecordKind::Corrected => None,
        }
    }

    /// `None` if it would tell a value that a mask hides.
    pub fn correction(&self, mut made: Correction) -> Option<Correction> {
        let names = made.targets.iter().map(|target| &target.device).chain([&made.device]);
        let act = names.map(|device| self.act(Who::Device(device), &made.metric)).max()?;
        let round = |number: &mut f64, digits: i8| *number = millpond_core::value::rounded(*number, digits);
        match (&mut made.action, act) {
            (Action::Rename { to }, _) => *to = self.name(to).unwrap_or(to.clone()),
            (_, Act::Drop) | (Action::Add { .. } | Action::Scale { .. }, Act::Token) => return None,
            (_, Act::Keep) | (Action::Void | Action::Scale { .. }, _) => {}
            (Action::Add { amount, .. }, Act::Round(digits)) => round(amount, digits.0),
            (Action::Replace { values, .. }, Act::Round(digits)) => {
                values.retain(|(_, value)| matches!(value, Datum::Float(_) | Datum::Integer(_)));
                for (_, value) in values {
                    match value {
                        Datum::Float(number) => round(number, digits.0),
                        Datum::Integer(whole) => *whole = millpond_core::value::rounded_integer(*whole, digits.0),
                        Datum::Bool(_) | Datum::Text(_) => {}
                    }
                }
            }
            (Action::Replace { values, .. }, Act::Token) => {
                values.retain(|(_, value)| matches!(value, Datum::Text(_)));
                values
                    .iter_mut()
                    .for_each(|(_, value)| *value = Datum::Text(self.token(value.word().as_bytes()).into()));
            }
        }
        for device in made.targets.iter_mut().map(|target| &mut target.device).chain([&mut made.device]) {
            *device = self.name(device).unwrap_or(device.clone());
        }
        Some(made)
    }

    /// Removes the metrics whose values do not leave as numbers, and the patterns of a type if names are masked. Returns
    /// the token of a machine whose name is masked.
    pub fn description(&self, machine: Option<&str>, content: &mut Content) -> Option<String> {
        let who = machine.map_or(Who::Group, Who::Device);
        if let Some(description) = &mut content.description {
            std::sync::Arc::make_mut(description)
                .metrics
                .retain(|name, _| matches!(self.act(who, name), Act::Keep | Act::Round(_)));
        }
        if self.hides_names() {
            content.devices.clear();
        }
        self.name(machine?)
    }

    fn pane(&self, pane: Pane, by_device: &ByDevice) -> Masked<Pane> {
        let key = by_device.key_of_pane(&pane.window, &pane.key);
        let who = if key == KeyOf::Device { Who::Device(&pane.key) } else { Who::Group };
        let name = if key == KeyOf::Group { None } else { self.name(&pane.key) };
        let acts: Vec<Act> = pane.metrics.iter().map(|metric| self.act(who, &metric.name)).collect();
        let shares = pane.share.as_deref().unwrap_or_default();
        let of_shares: Vec<Act> = shares.iter().map(|metric| self.act(who, &metric.name)).collect();
        if name.is_none() && acts.iter().chain(&of_shares).all(|act| *act == Act::Keep) {
            return Masked::Same(pane);
        }
        let before = pane.metrics.len();
        let metrics: Vec<_> = (pane.metrics.into_iter().zip(acts))
            .filter_map(|(metric, act)| match act {
                Act::Keep => Some(metric),
                Act::Round(digits) => Some(metric.rounded(digits.0)),
                Act::Token | Act::Drop => None,
            })
            .collect();
        // A pane without metrics would retract the earlier revision.
        if metrics.is_empty() && before > 0 {
            return Masked::Gone;
        }
        let share = pane.share.map(|shares| {
            let left = shares.into_iter().zip(of_shares).filter_map(|(metric, act)| match act {
                Act::Keep => Some(metric),
                Act::Round(digits) => Some(metric.rounded(digits.0)),
                Act::Token | Act::Drop => None,
            });
            left.collect()
        });
        let key = name.unwrap_or(pane.key);
        Masked::Changed(Pane { key, metrics, share, ..pane })
    }

    fn alert(&self, alert: Alert, by_device: &ByDevice) -> Masked<Alert> {
        let key = by_device.key_of_alert(&alert);
        let who = if key == KeyOf::Device { Who::Device(&alert.key) } else { Who::Group };
        let name = if key == KeyOf::Group { None } else { self.name(&alert.key) };
        let act = self.act(who, &alert.metric);
        if name.is_none() && act == Act::Keep && (alert.facts.is_empty() || !self.concerns(who)) {
            return Masked::Same(alert);
        }
        let mut left = Alert { facts: Default::default(), ..alert };
        // People may have written the device's name or a value into it.
        if let Some(acknowledged) = &mut left.acknowledged {
            acknowledged.remove_notes();
        }
        match act {
            Act::Keep => {}
            Act::Round(digits) => {
                left.value = millpond_core::value::rounded(left.value, digits.0);
                left.peak = millpond_core::value::rounded(left.peak, digits.0);
            }
            Act::Token | Act::Drop => (left.value, left.peak) = (f64::NAN, f64::NAN),
        }
        if let Some(name) = &name {
            // The id is computed from the name, so that someone could confirm a guessed name with it.
            (left.id, left.key) = (self.token(left.id.as_bytes()), name.as_str().into());
        }
        if name.is_some() || act != Act::Keep {
            left.message = format!("{} on {}", left.rule, left.key);
        }
        Masked::Changed(left)
    }

    fn late(&self, event: LateEvent) -> Masked<LateEvent> {
        let who = Who::Device(&event.device);
        let acts: Vec<Act> = event.metrics.iter().map(|(name, _)| self.act(who, name)).collect();
        let name = self.name(&event.device);
        if name.is_none() && acts.iter().all(|act| *act == Act::Keep) {
            return Masked::Same(event);
        }
        let left = event.metrics.into_iter().zip(acts).filter_map(|((name, value), act)| match act {
            Act::Keep => Some((name, value)),
            Act::Round(digits) => Some((name, millpond_core::value::rounded(value, digits.0))),
            Act::Token | Act::Drop => None,
        });
        let metrics = left.collect();
        let key = if event.key == event.device { name.clone() } else { None };
        let (key, device) = (key.unwrap_or(event.key), name.unwrap_or(event.device));
        Masked::Changed(LateEvent { key, device, metrics, ..event })
    }

    fn twin(&self, (device, reported): (String, Reported)) -> Masked<(String, Reported)> {
        let name = self.name(&device);
        let masked = |part: &str| self.act(Who::Device(&device), part) != Act::Keep;
        let left = reported.without(|pointer, json| {
            let says_name = |text: &str| name.is_some() && text.contains(&device);
            pointer.split('/').skip(1).any(masked) || says_name(pointer) || json.is_some_and(says_name)
        });
        match name {
            _ if left.is_empty() && !reported.is_empty() => Masked::Gone,
            None if left == reported => Masked::Same((device, reported)),
            name => Masked::Changed((name.unwrap_or(device), left)),
        }
    }
}

/// Masks the items of a list. Returns the record unchanged if no item is masked.
fn list<T: Serialize + DeserializeOwned>(record: Record, mask: impl Fn(T) -> Masked<T>) -> Option<Record> {
    let parts: Vec<T> = record::decode(&record.payload).ok()?;
    let mut changed = false;
    let left = parts.into_iter().filter_map(|part| match mask(part) {
        Masked::Same(part) => Some(part),
        Masked::Changed(part) => {
            changed = true;
            Some(part)
        }
        Masked::Gone => {
            changed = true;
            None
        }
    });
    let left: Vec<T> = left.collect();
    match (changed, left.is_empty()) {
        (false, _) => Some(record),
        (true, true) => None,
        (true, false) => Some(Record { payload: Bytes::from(record::encode(&left)), ..record }),
    }
}
