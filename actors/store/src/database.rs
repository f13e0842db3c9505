//! An open database whose closing cannot panic.

use std::ops::{Deref, DerefMut};

use crate::verify::guarded;

/// redb commits when it closes a database. That reads its lists of free pages, and may panic if these are damaged.
#[derive(Debug)]
pub(crate) struct Database(Option<redb::Database>);

impl From<redb::Database> for Database {
    fn from(open: redb::Database) -> Database {
        Database(Some(open))
    }
}

impl Deref for Database {
    type Target = redb::Database;

    fn deref(&self) -> &redb::Database {
        self.0.as_ref().expect("it is open until it is dropped")
    }
}

impl DerefMut for Database {
    fn deref_mut(&mut self) -> &mut redb::Database {
        self.0.as_mut().expect("it is open until it is dropped")
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // A file that could not be closed is like one after a crash, so the next opening checks it.
        let _ = guarded(|| {
            drop(self.0.take());
            Ok(())
        });
    }
}
