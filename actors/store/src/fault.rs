//! Classifies redb's errors by how they can be handled.

use std::io;

use crate::device::is_full;

/// A failure below the store.
#[derive(Debug)]
pub(crate) enum Fault {
    Full(io::Error),
    Io(io::Error),
    Corrupt(String),
    /// The database was closed during a read.
    Closed,
    /// Another access to the device has failed. redb refuses all work until the writer has reopened the database.
    Interrupted,
}

impl Fault {
    pub fn io(error: io::Error) -> Fault {
        if is_full(&error) { Fault::Full(error) } else { Fault::Io(error) }
    }

    pub fn corrupt(detail: impl Into<String>) -> Fault {
        Fault::Corrupt(detail.into())
    }

    pub fn detail(&self) -> String {
        match self {
            Fault::Full(error) | Fault::Io(error) => error.to_string(),
            Fault::Corrupt(detail) => detail.clone(),
            Fault::Closed => "the store is closed".into(),
            Fault::Interrupted => "an earlier access failed".into(),
        }
    }
}

impl From<redb::Error> for Fault {
    fn from(error: redb::Error) -> Fault {
        match error {
            redb::Error::Io(error) => Fault::io(error),
            redb::Error::PreviousIo => Fault::Interrupted,
            redb::Error::DatabaseClosed => Fault::Closed,
            other => Fault::Corrupt(other.to_string()),
        }
    }
}

macro_rules! from_redb {
    ($($error:ident),*) => {$(
        impl From<redb::$error> for Fault {
            fn from(error: redb::$error) -> Fault {
                redb::Error::from(error).into()
            }
        }
    )*};
}
from_redb!(StorageError, TableError, TransactionError, CommitError, DatabaseError);

impl From<redb::SetDurabilityError> for Fault {
    fn from(error: redb::SetDurabilityError) -> Fault {
        Fault::Corrupt(error.to_string())
    }
}
