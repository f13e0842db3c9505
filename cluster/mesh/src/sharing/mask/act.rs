//! Determines which mask applies to a value, and creates the tokens.

use std::cmp::Reverse;

use millpond_core::{correction::revised, schema::Pattern};

use super::{How, Mask, Masks};

/// The context for deriving the tokens' keys.
const CONTEXT: &str = "millpond 2026 tokens of masked values v1";
/// Number of bytes of the digest that a token contains.
const TOKEN_BYTES: usize = 16;

/// The effect on a metric of a device, the strictest last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Act {
    Keep,
    Round(Reverse<i8>),
    Token,
    Drop,
}

/// The owner of a value.
#[derive(Clone, Copy, Debug)]
pub enum Who<'a> {
    Device(&'a str),
    /// Several devices, or an unknown one.
    Group,
}

/// The masks in compiled form.
pub struct Masking {
    pub rules: Vec<Rule>,
    key: [u8; 32],
}

pub struct Rule {
    devices: Vec<Pattern>,
    metrics: Vec<Pattern>,
    pub act: Act,
    device: bool,
}

impl Masking {
    /// `None` when there are no masks.
    pub fn new(masks: &Masks) -> Option<Masking> {
        let rules: Vec<Rule> = masks.masks.iter().map(Rule::new).collect();
        (!rules.is_empty()).then(|| Masking { rules, key: blake3::derive_key(CONTEXT, &masks.secret) })
    }

    pub fn act(&self, who: Who<'_>, metric: &str) -> Act {
        let acts = self.rules.iter().filter(|rule| rule.concerns(who) && rule.has_metric(metric)).map(|rule| rule.act);
        acts.max().unwrap_or(Act::Keep)
    }

    /// Whether any metric is masked.
    pub fn concerns(&self, who: Who<'_>) -> bool {
        self.rules.iter().any(|rule| !rule.metrics.is_empty() && rule.concerns(who))
    }

    /// The token that replaces a device's name, if it is masked.
    pub fn name(&self, device: &str) -> Option<String> {
        let hidden = self.rules.iter().any(|rule| rule.device && rule.concerns(Who::Device(device)));
        // The name of revised readings stays a reserved one.
        let (own, generation) = device.split_at(revised::device_of(device).len());
        (hidden && device != millpond_core::forgotten::BLANK).then(|| self.token(own.as_bytes()) + generation)
    }

    pub fn hides_names(&self) -> bool {
        self.rules.iter().any(|rule| rule.device)
    }

    pub fn token(&self, value: &[u8]) -> String {
        let digest = blake3::keyed_hash(&self.key, value);
        format!("t-{}", hex::encode(&digest.as_bytes()[..TOKEN_BYTES]))
    }
}

impl Rule {
    fn new(mask: &Mask) -> Rule {
        let patterns = |texts: &[String]| texts.iter().map(|text| Pattern::new(text)).collect();
        let act = match mask.how {
            How::Drop => Act::Drop,
            How::Token => Act::Token,
            How::Round => Act::Round(Reverse(mask.digits.unwrap_or(0))),
        };
        Rule { devices: patterns(&mask.devices), metrics: patterns(&mask.metrics), act, device: mask.device }
    }

    pub fn concerns(&self, who: Who<'_>) -> bool {
        match who {
            Who::Device(name) => self.devices.iter().any(|pattern| pattern.matches(revised::device_of(name))),
            Who::Group => true,
        }
    }

    pub fn has_metric(&self, metric: &str) -> bool {
        self.metrics.iter().any(|pattern| pattern.matches(metric))
    }
}
