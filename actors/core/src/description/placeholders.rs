//! Texts with placeholders for what is known about a device, such as `meter-{line}`. Rules and streams name other devices so.

use super::Description;
use crate::{
    alert::placeholders,
    plant::PlaceKind,
    problem::{SpecProblem, did_you_mean},
};

/// `key` is `device` for the key of a pane.
const NAMES: [&str; 6] = ["device", "key", "type", "place", "line", "area"];

/// The name of an attribute follows.
pub const ATTRIBUTES: &str = "attributes.";

/// A device lacks what a placeholder stands for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{device} has nothing for `{{{placeholder}}}`")]
pub struct Unfilled {
    pub device: String,
    pub placeholder: String,
}

/// Replaces the placeholders of a text. Their values stay text, also if they have braces.
///
/// # Errors
/// When the device lacks one of them.
pub fn fill(template: &str, device: &str, description: &Description) -> Result<String, Unfilled> {
    let mut text = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once('{')
        && let Some((name, after)) = after.split_once('}')
    {
        let unfilled = || Unfilled { device: device.to_owned(), placeholder: name.to_owned() };
        text.push_str(before);
        text.push_str(value_of(name, device, description).ok_or_else(unfilled)?);
        rest = after;
    }
    text.push_str(rest);
    Ok(text)
}

fn value_of<'a>(name: &str, device: &'a str, description: &'a Description) -> Option<&'a str> {
    let nearest = |kind: Option<PlaceKind>| {
        let place = description.places.iter().find(|place| kind.is_none_or(|kind| place.kind == kind))?;
        Some(place.name.as_str())
    };
    match name {
        "device" | "key" => Some(device),
        "type" => description.device_type.as_deref(),
        "place" => nearest(None),
        "line" => nearest(Some(PlaceKind::Line)),
        "area" => nearest(Some(PlaceKind::Area)),
        _ => description.attributes.get(name.strip_prefix(ATTRIBUTES)?).map(String::as_str),
    }
}

/// A pattern that matches all that a text can become.
pub fn pattern_of(template: &str) -> String {
    placeholders(template).fold(template.to_owned(), |pattern, name| pattern.replace(&format!("{{{name}}}"), "*"))
}

/// The unknown placeholders of a text.
pub fn problems(place: &str, template: &str) -> Vec<SpecProblem> {
    let unknown = placeholders(template).filter(|name| !NAMES.contains(name) && !name.starts_with(ATTRIBUTES));
    let problem = |name: &str| {
        let known = "known are {device}, {type}, {place}, {line}, {area} and {attributes.NAME}";
        let hint = did_you_mean(name, NAMES).unwrap_or_else(|| known.to_owned());
        SpecProblem::new(place, format!("unknown placeholder `{{{name}}}`")).hint(hint)
    };
    unknown.map(problem).collect()
}

/// The same for a text that becomes the name of a device, with what no name can have.
pub fn problems_of_name(place: &str, template: &str) -> Vec<SpecProblem> {
    let mut found = problems(place, template);
    if template.starts_with('$') || template.contains('*') {
        found.push(SpecProblem::new(place, "must name one device: no `*`, and no `$` at its beginning"));
    }
    found.extend(crate::admission::bad_name(&pattern_of(template)).map(|why| SpecProblem::new(place, why)));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::tests::plant;

    fn filled(template: &str, device: &str) -> Result<String, Unfilled> {
        fill(template, device, plant().description(device))
    }

    #[test]
    fn placeholders_stand_for_the_description_of_a_device() {
        let all = "{device} {type} {place} {line} {area} {attributes.tons}";
        assert_eq!(filled(all, "big").unwrap(), "big press line-1 line-1 hall 400");
        assert_eq!(filled("{device}", "{line}").unwrap(), "{line}");
    }

    #[test]
    fn what_a_device_lacks_is_named() {
        assert_eq!(filled("meter-{line}", "oven").unwrap_err().to_string(), "oven has nothing for `{line}`");
    }

    #[test]
    fn a_name_has_only_known_placeholders_and_no_pattern() {
        assert_eq!(pattern_of("share.{line}.{device}"), "share.*.*");
        assert_eq!(problems_of_name("into", "share.{attributes.cell}"), []);
        for wrong in ["meter-{lin}", "meter-*", "a/{device}", "$site:a", ""] {
            assert_eq!(problems_of_name("into", wrong).len(), 1, "{wrong}");
        }
    }
}
