//! An ordered map that needs little memory for few entries. A `BTreeMap` with one entry has room for eleven.

use std::{borrow::Borrow, collections::BTreeMap};

const FEW: usize = 8;

#[derive(Clone, Debug)]
pub enum SmallMap<K, V> {
    /// In order, without spare capacity.
    Few(Vec<(K, V)>),
    #[expect(clippy::box_collection, reason = "the box makes every level of the tree smaller")]
    Many(Box<BTreeMap<K, V>>),
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> SmallMap<K, V> {
        SmallMap::Few(Vec::new())
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub fn is_empty(&self) -> bool {
        matches!(self, SmallMap::Few(few) if few.is_empty())
    }

    pub fn len(&self) -> usize {
        match self {
            SmallMap::Few(few) => few.len(),
            SmallMap::Many(many) => many.len(),
        }
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self {
            SmallMap::Few(few) => few.iter().find(|(known, _)| known.borrow() == key).map(|(_, value)| value),
            SmallMap::Many(many) => many.get(key),
        }
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match self {
            SmallMap::Few(few) => few.iter_mut().find(|(known, _)| known.borrow() == key).map(|(_, value)| value),
            SmallMap::Many(many) => many.get_mut(key),
        }
    }

    /// Adds or replaces an entry.
    pub fn insert(&mut self, key: K, value: V) {
        match self {
            SmallMap::Many(many) => drop(many.insert(key, value)),
            SmallMap::Few(few) => match few.binary_search_by(|(known, _)| known.cmp(&key)) {
                Ok(at) => few[at].1 = value,
                Err(at) if few.len() < FEW => {
                    few.reserve_exact(1);
                    few.insert(at, (key, value));
                }
                Err(_) => *self = SmallMap::Many(Box::new(few.drain(..).chain([(key, value)]).collect())),
            },
        }
    }

    /// The value of a key, which begins as the default.
    pub fn entry<Q: Ord + ?Sized>(&mut self, key: &Q, owned: impl FnOnce() -> K) -> &mut V
    where
        K: Borrow<Q>,
        V: Default,
    {
        if self.get(key).is_none() {
            self.insert(owned(), V::default());
        }
        self.get_mut(key).unwrap_or_else(|| unreachable!("it was just inserted"))
    }

    /// Changes a value, and removes it if `change` returns that nothing is left of it.
    pub fn shrink<Q: Ord + ?Sized>(&mut self, key: &Q, change: impl FnOnce(&mut V) -> usize)
    where
        K: Borrow<Q>,
    {
        if self.get_mut(key).map(change) == Some(0) {
            self.remove(key);
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        match self {
            SmallMap::Few(few) => {
                few.retain(|(known, _)| known.borrow() != key);
                few.shrink_to_fit();
            }
            SmallMap::Many(many) => {
                many.remove(key);
                if many.len() < FEW {
                    let mut few: Vec<(K, V)> = std::mem::take(&mut **many).into_iter().collect();
                    few.shrink_to_fit();
                    *self = SmallMap::Few(few);
                }
            }
        }
    }

    /// In the order of the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        let (few, many) = match self {
            SmallMap::Few(few) => (&few[..], None),
            SmallMap::Many(many) => (&[][..], Some(many.iter())),
        };
        few.iter().map(|(key, value)| (key, value)).chain(many.into_iter().flatten())
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_an_ordinary_map(steps in vec((0..16u8, any::<Option<u8>>()), 0..100)) {
            let (mut small, mut model) = (SmallMap::default(), BTreeMap::new());
            for (key, value) in steps {
                match value {
                    Some(value) => (small.insert(key, value), model.insert(key, value)),
                    None => (small.remove(&key), model.remove(&key)),
                };
                prop_assert!(small.iter().eq(model.iter()));
                prop_assert_eq!((small.get(&key), small.is_empty()), (model.get(&key), model.is_empty()));
            }
        }
    }
}
