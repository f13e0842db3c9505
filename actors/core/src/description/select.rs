//! Selects and groups devices by their descriptions, in the same way for queries, windows, rules and sinks.

use std::{collections::BTreeMap, str::FromStr};

use super::{Circle, Description, Scalar};
use crate::{plant::PlaceKind, problem::SpecProblem, schema::Pattern};

/// The attributes and the location that a device must have.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Traits {
    attributes: Vec<(String, Pattern)>,
    near: Option<Circle>,
}

/// What the devices of a group have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grouping {
    Type,
    /// The nearest line or area.
    Place,
    Line,
    /// The nearest area.
    Area,
    Location,
    Attribute(String),
}

impl Traits {
    /// A star in the value of an attribute stands for any run of characters.
    pub fn new(attributes: &BTreeMap<String, Scalar>, near: Option<Circle>) -> Traits {
        let attributes = attributes.iter().map(|(name, value)| (name.clone(), Pattern::new(&value.to_string())));
        Traits { attributes: attributes.collect(), near }
    }

    /// Whether all devices have them.
    pub fn is_empty(&self) -> bool {
        self.attributes.is_empty() && self.near.is_none()
    }

    pub fn fit(&self, device: &Description) -> bool {
        let has =
            |(name, pattern): &(String, Pattern)| device.attributes.get(name).is_some_and(|of| pattern.matches(of));
        let is_near = |circle: Circle| device.location.is_some_and(|location| circle.contains(location));
        self.attributes.iter().all(has) && self.near.is_none_or(is_near)
    }

    /// `place` is that of the key `near`.
    pub fn problem(near: Option<Circle>, place: &str) -> Option<SpecProblem> {
        let message = "needs a latitude from -90 to 90, a longitude from -180 to 180, and meters from 0";
        near.filter(|circle| !circle.is_valid()).map(|_| SpecProblem::new(place, message))
    }
}

impl Grouping {
    /// The name of a device's group. `None` when it has no such fact.
    pub fn key(&self, device: &Description) -> Option<String> {
        let nearest = |kind: PlaceKind| Some(device.places.iter().find(|place| place.kind == kind)?.name.clone());
        match self {
            Grouping::Type => device.device_type.clone(),
            Grouping::Place => Some(device.places.first()?.name.clone()),
            Grouping::Line => nearest(PlaceKind::Line),
            Grouping::Area => nearest(PlaceKind::Area),
            Grouping::Location => device.location.map(|at| format!("{},{}", at.latitude, at.longitude)),
            Grouping::Attribute(name) => device.attributes.get(name).cloned(),
        }
    }

    /// The word for it in messages.
    pub fn word(&self) -> &str {
        match self {
            Grouping::Type => "type",
            Grouping::Place => "place",
            Grouping::Line => "line",
            Grouping::Area => "area",
            Grouping::Location => "location",
            Grouping::Attribute(name) => name,
        }
    }
}

impl FromStr for Grouping {
    type Err = ();

    /// A word, or `attribute.NAME`.
    fn from_str(text: &str) -> Result<Grouping, ()> {
        if let Some(name) = text.strip_prefix("attribute.").filter(|name| !name.is_empty()) {
            return Ok(Grouping::Attribute(name.to_owned()));
        }
        let plain = [Grouping::Type, Grouping::Place, Grouping::Line, Grouping::Area, Grouping::Location];
        plain.into_iter().find(|grouping| grouping.word() == text).ok_or(())
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::plant, *};

    const DEVICES: [&str; 4] = ["big", "press-1", "press-2", "oven"];

    #[test]
    fn attributes_and_distance_select() {
        let plant = plant();
        let selected =
            |traits: Traits| Vec::from_iter(DEVICES.into_iter().filter(|of| traits.fit(plant.description(of))));
        let attribute = |name: &str, value| BTreeMap::from([(name.to_owned(), value)]);
        assert_eq!(selected(Traits::new(&attribute("tons", Scalar::Integer(200)), None)), ["press-1", "press-2"]);
        assert_eq!(selected(Traits::new(&attribute("cost", Scalar::Text("*".into())), None)), ["big", "press-1"]);
        assert_eq!(selected(Traits::new(&BTreeMap::new(), "48.1,11.61,1000".parse().ok())), ["oven"]);
    }

    #[test]
    fn each_fact_groups() {
        let plant = plant();
        let keys = |by: &str| {
            let grouping: Grouping = by.parse().unwrap();
            DEVICES.map(|device| grouping.key(plant.description(device)).unwrap_or_default()).join(" ")
        };
        assert_eq!(keys("place"), "line-1 hall  ");
        assert_eq!(keys("line"), "line-1   ");
        assert_eq!(keys("area"), "hall hall  ");
        assert_eq!(keys("location"), "52.5,13.4 52.5,13.4  48.1,11.6");
        assert_eq!(keys("attribute.tons"), "400 200 200 ");
    }
}
