//! Lets two nodes of a cloud find the parts in which their long lists differ, so that one change does not send a whole list.

use millpond_core::ids::device_hash;
use serde::{Deserialize, Serialize};

const BUCKETS: usize = 256;
/// A shorter list is sent whole.
const ITEMS_MIN: usize = 256;
/// So many buckets are sent at once. The others follow with the next comparison.
const AT_ONCE: usize = 32;

/// The sum of the hashes of the items in each bucket. It is empty for a short list, and from a node of version 0.3.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Buckets(Vec<u64>);

impl Buckets {
    /// Each item is a key, and a hash of its value.
    pub fn of<Key: AsRef<str>>(items: impl ExactSizeIterator<Item = (Key, u64)>) -> Buckets {
        if items.len() < ITEMS_MIN {
            return Buckets::default();
        }
        let mut sums = vec![0u64; BUCKETS];
        for (key, value) in items {
            let key = device_hash(key.as_ref());
            let sum = &mut sums[key as usize % BUCKETS];
            *sum = sum.wrapping_add((key | 1).wrapping_mul(value));
        }
        Buckets(sums)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Tells by its key whether to send an item to a node that has `theirs`.
    pub fn to_send(&self, theirs: &Buckets) -> impl Fn(&str) -> bool + use<> {
        let is_comparable = self.0.len() == BUCKETS && theirs.0.len() == BUCKETS;
        let mut is_sent = [!is_comparable; BUCKETS];
        if is_comparable {
            for bucket in (0..BUCKETS).filter(|bucket| self.0[*bucket] != theirs.0[*bucket]).take(AT_ONCE) {
                is_sent[bucket] = true;
            }
        }
        move |key| is_sent[device_hash(key) as usize % BUCKETS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(count: usize) -> Vec<String> {
        let keys = Vec::from_iter((0..count).map(|number| format!("plant-{number}")));
        let own = Buckets::of(keys.iter().map(|key| (key, if key == "plant-7" { 2 } else { 1 })));
        let is_sent = own.to_send(&Buckets::of(keys.iter().map(|key| (key, 1))));
        keys.into_iter().filter(|key| is_sent(key)).collect()
    }

    #[test]
    fn one_change_sends_a_small_part_of_a_long_list() {
        let sent = sent(10_000);
        assert!(sent.contains(&"plant-7".to_owned()) && sent.len() < 100, "{}", sent.len());
    }

    #[test]
    fn a_short_list_is_sent_whole() {
        assert_eq!(sent(20).len(), 20);
    }
}
