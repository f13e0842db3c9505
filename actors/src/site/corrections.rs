//! Stores corrections as shared rows.

use millpond_core::correction::Row;
use millpond_query::ApiError;

use super::rows::CORRECTIONS;
use crate::DataPlaneHandle;

impl DataPlaneHandle {
    /// Joins rows with the stored ones. Afterwards this node's queries apply them.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_corrections(&self, rows: Vec<Row>) -> Result<(), ApiError> {
        self.store_rows(rows.iter().map(|row| CORRECTIONS.put(&row.key(), row)).collect()).await
    }
}
