//! Stores corrections as shared rows.

use millpond_core::{
    correction::{Correction, Entry, Row},
    record::{self, Class, Corrected, RecordKind},
    revision::{Marks, Target, Task, Times, Work},
    time::Span,
};
use millpond_query::ApiError;
use millpond_store::Append;

use super::rows::CORRECTIONS;
use crate::DataPlaneHandle;

impl DataPlaneHandle {
    /// Stores a correction of this site or its undoing. The same commit marks the results that it changes, and tells sinks.
    ///
    /// # Errors
    /// When it is not on disk.
    pub async fn correct(&self, entry: Entry) -> Result<(), ApiError> {
        let made = match &entry {
            Entry::Made(made) => Some(made.clone()),
            _ => self.site.rows.corrections().own().find(entry.id()).map(|(made, _)| made.clone()),
        };
        let row = Row { site: String::new(), entry };
        let Some(made) = made.filter(|_| self.site.revises()) else { return self.store_corrections(vec![row]).await };
        let mut puts = self.site.puts_of_marks(marks_of(&made));
        puts.push(CORRECTIONS.put(&row.key(), &row));
        let record = Append::new(RecordKind::Corrected, record::encode(&[Corrected { id: made.id.clone() }]));
        self.writer.write(Class::State, vec![record], puts).await.then_some(()).ok_or(ApiError::Unavailable)
    }

    /// Joins rows with the stored ones. Afterwards this node's queries apply them.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_corrections(&self, rows: Vec<Row>) -> Result<(), ApiError> {
        self.store_rows(rows.iter().map(|row| CORRECTIONS.put(&row.key(), row)).collect()).await
    }
}

fn marks_of(made: &Correction) -> Marks {
    // A rename changes no value, so it raises no alarm.
    let task = Task::new(Target::All, if made.new_name().is_some() { Work::Events } else { Work::Values });
    let mut marks = Marks::default();
    for target in &made.targets {
        let times = Times::new(target.start, target.end.saturating_sub(Span(1)));
        for device in [&*target.device, &*made.device].into_iter().chain(made.new_name()) {
            marks.add(task.clone(), device, times);
        }
    }
    marks
}
