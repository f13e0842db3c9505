//! Stores corrections as shared rows.

use millpond_core::correction::Row;
use millpond_query::ApiError;

use super::rows::{CORRECTIONS, news};
use crate::{DataPlaneHandle, journal::read::unreadable};

impl DataPlaneHandle {
    /// Joins rows with the stored ones. Afterwards this node's queries apply them.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_corrections(&self, rows: Vec<Row>) -> Result<(), ApiError> {
        let puts = self.read(move |reader| {
            let mut puts = Vec::new();
            for row in &rows {
                let key = row.key();
                if let Some(row) = news(&CORRECTIONS, reader, &key, row.clone()).map_err(unreadable)? {
                    puts.push(CORRECTIONS.put(&key, &row));
                }
            }
            Ok(puts)
        });
        self.write_rows(puts.await?).await
    }
}
