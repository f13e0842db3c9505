//! Stores corrections as shared rows.

use millpond_core::{
    correction::{Correction, Entry, Row},
    record::{self, Class, Corrected, RecordKind},
    revision::{Marks, Target, Task, Times, Work},
    time::Span,
};
use millpond_query::ApiError;
use millpond_store::{Append, Put};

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
        self.store_and_tell(puts, &[Corrected { id: made.id.clone(), site: String::new() }]).await
    }

    /// Stores the rows that a site has delivered. The same commit tells sinks of the corrections that are new or newly undone.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn receive_corrections(&self, rows: Vec<Row>) -> Result<(), ApiError> {
        let is_news = |Row { site, entry }: &&Row| {
            let books = self.site.rows.corrections();
            let known = books.of(site).find(entry.id());
            match entry {
                Entry::Made(_) => known.is_none(),
                Entry::Undone { .. } => known.is_some_and(|(_, undone)| undone.is_none()),
                Entry::Revised(row) => {
                    books.of(site).revisions().find(&row.id).is_none_or(|known| known.version < row.version)
                }
                Entry::Erased { .. } | Entry::Forgotten(_) => false,
            }
        };
        let told = |row: &Row| Corrected { id: row.entry.id().to_owned(), site: row.site.clone() };
        let news = Vec::from_iter(rows.iter().filter(is_news).map(told));
        if news.is_empty() || !self.site.revises() {
            return self.store_corrections(rows).await;
        }
        self.store_and_tell(rows.iter().map(|row| CORRECTIONS.put(&row.key(), row)).collect(), &news).await
    }

    async fn store_and_tell(&self, puts: Vec<Put>, told: &[Corrected]) -> Result<(), ApiError> {
        let record = Append::new(RecordKind::Corrected, record::encode(&told));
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
