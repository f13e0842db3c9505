//! The masks that the results of streams get from their inputs. In doubt a result is masked.

use millpond_core::{
    schema::Pattern,
    stream::{Input, Lineage},
};

use super::{How, Mask, Masks};

impl Masks {
    /// These masks, and the same ones for all that is computed from masked values.
    #[must_use]
    pub fn with_results(&self, lineages: &[Lineage]) -> Masks {
        let mut masks = self.masks.clone();
        let mut next = 0;
        while let Some(mask) = masks.get(next).cloned() {
            for derived in lineages.iter().flat_map(|lineage| derive(&mask, lineage, lineages)) {
                if !masks.contains(&derived) {
                    masks.push(derived);
                }
            }
            next += 1;
        }
        Masks { masks, secret: self.secret }
    }
}

fn derive(mask: &Mask, lineage: &Lineage, all: &[Lineage]) -> Vec<Mask> {
    let devices = result_devices(mask, lineage, all);
    let of = |devices: Vec<String>, metrics: Vec<String>| Mask { devices, metrics, device: false, ..mask.clone() };
    let is_masked = |input: &Input| mask.metrics.iter().any(|pattern| Pattern::new(pattern).matches(&input.metric));
    let is_joined = |join: usize| mask.devices.iter().any(|own| may_overlap(own, &lineage.joined[join]));
    let mut derived = Vec::new();
    if lineage.passes_on {
        derived.push(of(devices.clone(), mask.metrics.clone()));
    }
    for (metric, inputs) in &lineage.outputs {
        let masked = || inputs.iter().filter(|input| is_masked(input));
        if masked().any(|input| input.join.is_some_and(is_joined)) {
            derived.push(of(vec![format!("{}*", lineage.prefix)], vec![metric.clone()]));
        } else if masked().any(|input| input.join.is_none()) {
            derived.push(of(devices.clone(), vec![metric.clone()]));
        }
    }
    // The name of a result device has that of its source.
    if mask.device && !lineage.prefix.is_empty() {
        derived.push(Mask { devices, metrics: Vec::new(), how: How::Token, digits: None, device: true });
    }
    derived.retain(|derived| !derived.devices.is_empty() && (derived.device || !derived.metrics.is_empty()));
    derived
}

/// Patterns of the devices that have a stream's results for the devices of a mask.
fn result_devices(mask: &Mask, lineage: &Lineage, all: &[Lineage]) -> Vec<String> {
    let prefix = &lineage.prefix;
    let mut prefixes = all.iter().map(|other| &other.prefix).filter(|prefix| !prefix.is_empty());
    if lineage.is_of_panes || lineage.is_of_results {
        let has_results = |other: &String| mask.devices.iter().any(|own| may_overlap(own, &format!("{other}*")));
        return Vec::from_iter((lineage.is_of_panes || prefixes.any(has_results)).then(|| format!("{prefix}*")));
    }
    let is_of_devices = |pattern: &&String| all.iter().all(|other| other.source_of(pattern).is_none());
    mask.devices.iter().filter(is_of_devices).map(|pattern| format!("{prefix}{pattern}")).collect()
}

/// Whether a name can match both patterns, judging by their beginnings.
fn may_overlap(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|pattern| pattern.split('*').next().unwrap_or_default());
    one.starts_with(other) || other.starts_with(one)
}

#[cfg(test)]
mod tests {
    use millpond_core::{
        plant::{Plant, PlantSpec},
        toml_text,
    };

    use super::*;

    const STREAMS: [&str; 4] = [
        "name = 'load'\nset.load = 'current / rated'",
        "name = 'share'\njoin.meter = 'meter-{line}'\nset.share = 'load / meter.power'\ninto = 'share.{device}'",
        "name = 'high'\nfrom.streams = ['share']\nwhere = 'share > 1'\ninto = 'high.{device}'",
        "name = 'minutes'\nfrom.window = 'minute'\nset.made = 'pieces.sum'\ninto = 'minutes.{key}'",
    ];

    fn inherited(mask: &str) -> Vec<String> {
        let streams = STREAMS.map(|text| toml_text::parse(text).unwrap()).to_vec();
        let plant = Plant::new(PlantSpec { streams, ..PlantSpec::default() }, None);
        let lineages = Vec::from_iter(plant.streams.all().iter().map(|stream| stream.lineage()));
        let masks = Masks { masks: vec![mask.parse().unwrap()], secret: [0; 32] };
        masks.with_results(&lineages).masks[1..].iter().map(Mask::to_string).collect()
    }

    #[test]
    fn a_mask_follows_its_metric_through_all_streams() {
        assert_eq!(
            inherited("drop:current@press-*"),
            ["drop:load@press-*", "drop:share@share.press-*", "drop:share@high.*"]
        );
        assert_eq!(inherited("round/1:pieces@press-1"), ["round/1:made@minutes.*", "round/1:made@high.*"]);
    }

    #[test]
    fn the_mask_of_a_joined_device_covers_all_results() {
        assert_eq!(inherited("drop:power@meter-2"), ["drop:share@share.*", "drop:share@high.*"]);
        assert!(inherited("drop:power@oven").is_empty());
    }

    #[test]
    fn a_masked_name_stays_masked_in_the_names_of_results() {
        assert_eq!(inherited("names@lab"), ["names@share.lab", "names@minutes.*", "names@high.*"]);
    }
}
