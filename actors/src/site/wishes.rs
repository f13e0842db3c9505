//! Stores [wishes](millpond_link::uplink::wishes) as shared rows.

use std::collections::BTreeMap;

use millpond_core::record;
use millpond_link::uplink::wishes::{Book, Row};
use millpond_mesh::joined::Join;
use millpond_query::ApiError;
use millpond_store::{Put, RowKind, Rows};
use parking_lot::RwLock;

use crate::DataPlaneHandle;

pub(crate) const WISHES: Rows<Row> = Rows::new(RowKind::Wish);

impl DataPlaneHandle {
    /// Joins rows with the stored ones.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_wishes(&self, rows: &[Row]) -> Result<(), ApiError> {
        self.write_rows(rows.iter().map(|row| WISHES.put(&row.key(), row)).collect()).await
    }
}

/// Joins the wishes among the rows of a commit with all earlier ones. So of two writers neither undoes the other.
pub(super) fn join_puts(stored: &RwLock<Book>, puts: &mut [Put]) {
    let mut staged = BTreeMap::<Vec<u8>, Row>::new();
    for put in puts.iter_mut().filter(|put| WISHES.kind.key_in(put.table, &put.key).is_some()) {
        let Some(Ok(row)) = put.value.as_deref().map(record::decode::<Row>) else { continue };
        let joined = staged.get(&put.key).map_or_else(|| stored.read().joined(&row), |earlier| earlier.join(&row));
        put.value = Some(record::encode(&joined).into());
        staged.insert(put.key.clone(), joined);
    }
}
