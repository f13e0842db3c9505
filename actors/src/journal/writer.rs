//! Access to the journal for code outside the node's actors.

use millpond_core::record::Class;
use millpond_store::{Append, Put};
use tokio::sync::oneshot;

use super::{JournalMsg, Unit, Work};
use crate::supervision::Address;

/// Writes to the node's journal and state tables. Cheap to clone.
#[derive(Clone, Debug)]
pub struct JournalWriter {
    journal: Address<JournalMsg>,
}

impl JournalWriter {
    pub(crate) fn new(journal: Address<JournalMsg>) -> JournalWriter {
        JournalWriter { journal }
    }

    /// Appends records and sets entries in one transaction; true once it is on disk. Calls take effect in their order,
    /// whether or not the result is awaited. The journal stamps the records' clock.
    pub fn write(
        &self,
        class: Class,
        records: Vec<Append>,
        puts: Vec<Put>,
    ) -> impl Future<Output = bool> + Send + use<> {
        self.send(class, Work { records, puts, ..Work::default() }, false)
    }

    /// The same for entries whose commit does not wait for further work.
    pub(crate) fn write_now(&self, puts: Vec<Put>) -> impl Future<Output = bool> + Send + use<> {
        self.send(Class::State, Work { puts, ..Work::default() }, true)
    }

    fn send(&self, class: Class, work: Work, is_urgent: bool) -> impl Future<Output = bool> + Send + use<> {
        let (tx, rx) = oneshot::channel();
        let mut unit = Unit::awaited(class, work, tx);
        unit.is_urgent |= is_urgent;
        let is_sent = self.journal.cast(JournalMsg::Append(unit)).is_ok();
        async move { is_sent && matches!(rx.await, Ok(true)) }
    }
}
