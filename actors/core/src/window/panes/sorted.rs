//! Small sorted maps. They take less memory than trees, of which each window of a device would need several.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use serde::{Deserialize, Serialize, Serializer};

/// A map whose entries are mostly added at the end and removed at the start.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "BTreeMap<K, V>", bound = "K: Ord + Deserialize<'de>, V: Deserialize<'de>")]
pub struct Sorted<K, V>(VecDeque<(K, V)>);

impl<K, V> Default for Sorted<K, V> {
    fn default() -> Sorted<K, V> {
        Sorted(VecDeque::new())
    }
}

impl<K: Copy + Ord, V> Sorted<K, V> {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, key: K) -> Option<&V> {
        self.find(key).ok().map(|at| &self.0[at].1)
    }

    pub fn get_mut(&mut self, key: K) -> Option<&mut V> {
        self.find(key).ok().map(|at| &mut self.0[at].1)
    }

    pub fn get_or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        let at = self.find(key).unwrap_or_else(|at| {
            self.insert_at(at, key, value());
            at
        });
        &mut self.0[at].1
    }

    /// Replaces the value if there is one.
    pub fn insert(&mut self, key: K, value: V) {
        match self.find(key) {
            Ok(at) => self.0[at].1 = value,
            Err(at) => self.insert_at(at, key, value),
        }
    }

    pub fn remove(&mut self, key: K) -> Option<V> {
        self.0.remove(self.find(key).ok()?).map(|(_, value)| value)
    }

    pub fn first(&self) -> Option<(K, &V)> {
        self.0.front().map(|(key, value)| (*key, value))
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        self.0.pop_front()
    }

    /// The last entry up to and including `key`.
    pub fn last_until(&self, key: K) -> Option<(K, &V)> {
        let after = self.0.partition_point(|(known, _)| *known <= key);
        self.0.get(after.checked_sub(1)?).map(|(key, value)| (*key, value))
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (K, &V)> {
        self.0.iter().map(|(key, value)| (*key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (K, &mut V)> {
        self.0.iter_mut().map(|(key, value)| (*key, value))
    }

    pub fn range(&self, keys: Range<K>) -> impl DoubleEndedIterator<Item = (K, &V)> {
        let [from, to] = [keys.start, keys.end].map(|key| self.find(key).unwrap_or_else(|at| at));
        self.0.range(from..to.max(from)).map(|(key, value)| (*key, value))
    }

    pub fn values_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    /// Grows in small steps, because most maps soon reach a length that they keep.
    fn insert_at(&mut self, at: usize, key: K, value: V) {
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(self.0.len() / 4 + 1);
        }
        self.0.insert(at, (key, value));
    }

    fn find(&self, key: K) -> Result<usize, usize> {
        match self.0.back() {
            Some((last, _)) if *last < key => Err(self.0.len()),
            _ => self.0.binary_search_by(|(known, _)| known.cmp(&key)),
        }
    }
}

impl<K: Ord, V> From<BTreeMap<K, V>> for Sorted<K, V> {
    fn from(map: BTreeMap<K, V>) -> Sorted<K, V> {
        Sorted(map.into_iter().collect())
    }
}

impl<K: Serialize, V: Serialize> Serialize for Sorted<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_does_what_a_tree_does(steps in prop::collection::vec((0u8..5, 0i64..12, 0i64..12), 0..200)) {
            let (mut sorted, mut tree) = (Sorted::<i64, i64>::default(), BTreeMap::new());
            for (step, key, value) in steps {
                match step {
                    0 => {
                        sorted.insert(key, value);
                        tree.insert(key, value);
                    }
                    1 => prop_assert_eq!(sorted.remove(key), tree.remove(&key)),
                    2 => prop_assert_eq!(sorted.pop_first(), tree.pop_first()),
                    3 => {
                        *sorted.get_or_insert_with(key, || value) += 1;
                        *tree.entry(key).or_insert(value) += 1;
                    }
                    _ => {
                        let (from, to) = (key.min(value), key.max(value));
                        prop_assert!(sorted.range(from..to).eq(tree.range(from..to).map(|(key, value)| (*key, value))));
                        let last = tree.range(..=key).next_back().map(|(key, value)| (*key, value));
                        prop_assert_eq!(sorted.last_until(key), last);
                    }
                }
                prop_assert!(sorted.iter().eq(tree.iter().map(|(key, value)| (*key, value))));
                prop_assert_eq!(sorted.get(key), tree.get(&key));
            }
            let bytes = crate::record::encode(&tree);
            prop_assert_eq!(&crate::record::encode(&sorted), &bytes);
            let read: Sorted<i64, i64> = crate::record::decode(&bytes).expect("readable");
            prop_assert!(read.iter().eq(sorted.iter()));
        }
    }
}
