//! Collects the problems of the configuration, with the checks that connectors share.

use std::collections::{BTreeMap, BTreeSet};

use hyper::{
    Uri,
    header::{HeaderName, HeaderValue},
};
use millpond_core::{
    problem::{SpecProblem, is_name},
    secrets,
    time::Span,
};

use crate::{
    address::{Address, Scheme},
    login::Login,
};

/// A feature, and whether the program has it.
macro_rules! has_feature {
    ($name:literal) => {
        ($name, cfg!(feature = $name))
    };
}
pub(crate) use has_feature as feature;

#[derive(Default)]
pub struct Problems {
    pub found: Vec<SpecProblem>,
    /// The entry that is checked, such as `sinks[0]`.
    pub place: String,
    names: BTreeSet<(&'static str, String)>,
}

impl Problems {
    /// Checks each entry of a list in its place.
    pub fn each<T>(&mut self, place: &str, entries: &[T], mut check: impl FnMut(&T, &mut Problems)) {
        let outer = std::mem::take(&mut self.place);
        for (at, entry) in entries.iter().enumerate() {
            self.place = format!("{place}[{at}]");
            check(entry, self);
        }
        self.place = outer;
    }

    /// `what` is `source`, `sink` or `model`.
    pub fn name(&mut self, what: &'static str, name: &str) {
        let message = format!("\"{name}\" is not a valid name for a {what}");
        self.that(is_name(name), "name", &message, "1 to 64 letters, digits, `-` and `_`");
        let is_new = self.names.insert((what, name.to_owned()));
        self.that(is_new, "name", &format!("two {what}s are named `{name}`"), "");
    }

    pub fn source(&mut self, name: &str, feature: (&str, bool)) {
        self.name("source", name);
        self.built("name", feature);
    }

    pub fn that(&mut self, holds: bool, key: &str, message: &str, hint: &str) {
        if !holds {
            let problem = SpecProblem::new(format!("{}.{key}", self.place), message);
            self.found.push(if hint.is_empty() { problem } else { problem.hint(hint) });
        }
    }

    pub fn built(&mut self, key: &str, (feature, is_built): (&str, bool)) {
        let hint = format!("use a package, or build millpond with --features {feature}");
        self.that(is_built, key, &format!("this program was built without `{feature}`"), &hint);
    }

    pub fn address(&mut self, key: &str, text: &str, scheme: Scheme, login: &Login) {
        match Address::parse(text, scheme) {
            Ok(address) => {
                let is_used = address.has_tls || (login.ca.is_none() && login.certificate.is_none());
                self.that(
                    is_used,
                    key,
                    "`login` has certificates, but the address has no TLS",
                    &format!("use {}+tls://", scheme.0),
                );
            }
            Err(error) => self.that(false, key, &error.to_string(), ""),
        }
    }

    pub fn http(&mut self, key: &str, url: &str) {
        let is_http = url
            .parse::<Uri>()
            .is_ok_and(|url| url.host().is_some() && matches!(url.scheme_str(), Some("http" | "https")));
        self.that(
            is_http,
            key,
            &format!("\"{}\" is not an HTTP address", secrets::address(url)),
            "for example \"http://10.0.0.5:9000/path\"",
        );
    }

    pub fn headers(&mut self, headers: &BTreeMap<String, String>) {
        for (name, value) in headers {
            let is_valid = HeaderName::try_from(name).is_ok() && HeaderValue::try_from(value).is_ok();
            self.that(is_valid, &format!("headers.{name}"), "not a valid HTTP header", "");
        }
    }

    pub fn interval(&mut self, key: &str, span: Span) {
        let is_valid = (Span::from_millis(10)..=Span::from_secs(86_400)).contains(&span);
        self.that(is_valid, key, &format!("{span} is out of range"), "use a value from 10ms to 1d");
    }

    /// A time that may be zero.
    pub fn pause(&mut self, key: &str, span: Option<Span>) {
        span.filter(|span| *span != Span::ZERO).inspect(|span| self.interval(key, *span));
    }

    pub fn scaling(&mut self, scale: Option<f64>, offset: Option<f64>) {
        let is_finite = scale.is_none_or(f64::is_normal) && offset.is_none_or(f64::is_finite);
        self.that(is_finite, "scale", "scale and offset must be finite, and the scale not 0", "");
    }

    pub fn target_path(&mut self, target: &str, example: &str) {
        let has_path = target.split('/').nth(3).is_some_and(|path| !path.is_empty());
        self.that(has_path, "target", "the address has no path", &format!("append /{example}"));
    }

    /// `is_valid` gets the topic with values for its placeholders.
    pub fn topic(&mut self, topic: &Option<String>, is_valid: fn(&str) -> bool) {
        let Some(topic) = topic else { return };
        let filled =
            ["{site}", "{class}", "{device}"].iter().fold(topic.clone(), |topic, name| topic.replace(name, "x"));
        let is_plain = !filled.is_empty() && !filled.contains(['{', '}']) && !filled.contains(char::is_control);
        let message = format!("\"{topic}\" is not a valid topic for this kind");
        self.that(
            is_plain && is_valid(&filled),
            "topic",
            &message,
            "the placeholders are {site}, {class} and {device}",
        );
    }
}
