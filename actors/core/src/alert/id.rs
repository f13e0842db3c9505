//! Ids of alerts. The same occurrence gets the same id in every run and version.

use crate::time::Timestamp;

/// 128 bits of FNV-1a (Fowler, Noll, Vo) over rule, key and since, as 26 characters of Crockford's base 32.
pub(super) fn of(rule: &str, key: &str, since: Timestamp) -> String {
    const OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    let mut hash = OFFSET;
    // Names contain no zero byte, so the parts cannot be confused.
    for byte in rule.bytes().chain([0]).chain(key.bytes()).chain([0]).chain(since.0.to_be_bytes()) {
        hash = (hash ^ u128::from(byte)).wrapping_mul(PRIME);
    }
    let digits = b"0123456789abcdefghjkmnpqrstvwxyz";
    (0..26).rev().map(|at| digits[(hash >> (at * 5)) as usize & 31] as char).collect()
}

/// Begins the ids of alerts that another system reported.
const REPORTED: &str = "r-";

/// The id of an alert that another system reported.
pub(super) fn of_reported(rule: &str, key: &str, since: Timestamp) -> String {
    format!("{REPORTED}{}", of(rule, key, since))
}

pub(super) fn is_reported(id: &str) -> bool {
    id.starts_with(REPORTED)
}

/// Begins the ids of alerts about a window by node in a site. All its nodes have the same key there.
const OF_NODE: &str = "n-";

/// The id of such an alert. `key` includes the node.
pub(super) fn of_node(rule: &str, key: &str, since: Timestamp) -> String {
    format!("{OF_NODE}{}", of(rule, key, since))
}

pub(super) fn is_of_node(id: &str) -> bool {
    id.starts_with(OF_NODE)
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_has_the_same_id_for_ever() {
        assert_eq!(of("hot", "press-7", Timestamp(0)), "173dga641y38k0qfnej8kb6x1n");
        assert_ne!(of("hot", "press-7", Timestamp(0)), of("hot", "press-7", Timestamp(1)));
        assert_ne!(of("a", "bc", Timestamp(0)), of("ab", "c", Timestamp(0)));
    }
}
