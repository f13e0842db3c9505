//! Good firmware reaches all devices. Faulty firmware reaches only the first wave, and is rolled back.

use super::tally::Findings;
use crate::{evidence::Evidence, scenario::FirmwareSpec};

pub fn check(node: &str, evidence: &Evidence, said: &mut Findings) {
    for (number, spec) in evidence.scenario.firmware.iter().enumerate().filter(|(_, spec)| spec.nodes[0] == node) {
        let installed = Vec::from_iter(evidence.witness.installed.range((number, 0)..(number + 1, 0)));
        let (wanted, version) = match spec.faulty {
            true => (1..=(spec.devices * FirmwareSpec::FIRST_WAVE).div_ceil(100), FirmwareSpec::OLD),
            false => (spec.devices..=spec.devices, FirmwareSpec::NEW),
        };
        said.compared(spec.devices as u64);
        if !wanted.contains(&installed.len()) {
            said.say(format!("{} devices installed firmware {number}, instead of {wanted:?}", installed.len()));
        }
        for ((_, device), versions) in installed.iter().filter(|(_, all)| all.last().is_none_or(|last| last != version))
        {
            said.say(format!(
                "device {device} of firmware {number} installed {versions:?}, and not {version} in the end"
            ));
        }
    }
}
