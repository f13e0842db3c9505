//! Lets an addition with an id count once, also when a client repeats it on the other side of a partition.
//!
//! Each id has a row that names the additions which were made for it. A node that has the row makes no further one. Where two
//! versions of the row meet, the counter gets a [note of the repeat](Addition::repeats), which stays when the id is forgotten.

use std::collections::BTreeMap;

use millpond_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Dot, Row, joined_by_max};
use crate::joined::Join;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addition {
    pub path: String,
    /// When it was last made. The oldest ids are forgotten first.
    pub at: Timestamp,
    amounts: BTreeMap<Dot, i64>,
}

impl Addition {
    pub fn new(path: &str, dot: Dot, amount: i64, at: Timestamp) -> Addition {
        Addition { path: path.to_owned(), at, amounts: [(dot, amount)].into() }
    }

    /// The key of the row for an id at a path.
    pub fn key(path: &str, id: &str) -> [u8; 16] {
        let hash = blake3::Hasher::new().update(path.as_bytes()).update(&[0]).update(id.as_bytes()).finalize();
        *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
    }

    /// The amount with which a counter has it. `None` if the id has arrived without the addition, whose node may be lost.
    pub fn amount_in(&self, counter: &Row) -> Option<i64> {
        self.amounts.iter().find(|(dot, _)| counter.has_added(**dot)).map(|(_, amount)| *amount)
    }

    /// What to join with its counter, if it was made more than once.
    pub fn repeats(&self, key: &[u8]) -> Option<Row> {
        let id = u64::from_be_bytes(*key.first_chunk()?);
        (self.amounts.len() > 1).then(|| Row { repeats: [(id, self.amounts.clone())].into(), ..Row::default() })
    }
}

impl Join for Addition {
    fn join(&self, other: &Addition) -> Addition {
        Addition {
            path: self.path.as_str().max(&other.path).to_owned(),
            at: self.at.max(other.at),
            amounts: joined_by_max(&self.amounts, &other.amounts),
        }
    }
}
