//! Stores [wishes](millpond_link::uplink::wishes) as shared rows.

use millpond_link::uplink::wishes::Row;
use millpond_query::ApiError;
use millpond_store::{RowKind, Rows};

use crate::DataPlaneHandle;

const WISHES: Rows<Row> = Rows::new(RowKind::Wish);

impl DataPlaneHandle {
    /// Joins rows with the stored ones.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_wishes(&self, rows: &[Row]) -> Result<(), ApiError> {
        self.write_rows(rows.iter().map(|row| WISHES.put(&row.key(), row)).collect()).await
    }
}
