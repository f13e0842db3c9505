//! Reads journals off the executor.

use std::{ops::ControlFlow, sync::Arc};

use millpond_core::{content::Content, ids::Seq, record::Class, time::Span};
use millpond_env::Env;
use millpond_query::{ApiError, PartialResult, Query};
use millpond_store::{ReadError, Reader, RecordRef};

use crate::journal::search::{Journal, find_in};

const READ_TRIES: usize = 5;

const READ_AGAIN_AFTER: Span = Span::from_millis(20);

/// Reads off the executor. While a store frees space on a full disk, it closes its file for a moment; then the read is
/// repeated.
pub(crate) async fn read<T: Send + 'static>(
    env: &Env,
    f: impl Fn() -> Result<T, ApiError> + Send + Sync + 'static,
) -> Result<T, ApiError> {
    let f = Arc::new(f);
    for _ in 0..READ_TRIES {
        let f = f.clone();
        match env.unblock(move || f()).await.unwrap_or_else(|| Err(ApiError::Failed("the reader panicked".into()))) {
            Err(ApiError::Unavailable) => env.sleep(READ_AGAIN_AFTER).await,
            answer => return answer,
        }
    }
    Err(ApiError::Unavailable)
}

/// [`find_in`] off the executor.
///
/// # Errors
/// When the query contradicts itself or a journal cannot be read.
pub async fn search(env: &Env, journals: Vec<Journal>, query: &Query) -> Result<PartialResult, ApiError> {
    let query = query.clone();
    read(env, move || find_in(&journals, &query)).await
}

pub fn unreadable(error: ReadError) -> ApiError {
    match error {
        ReadError::Closed => ApiError::Unavailable,
        other => ApiError::Failed(other.to_string()),
    }
}

/// Calls `f` for the items of each record of a kind, newest record first, until it returns `false`.
pub fn newest_items<T>(
    reader: &Reader,
    content: &Content<T>,
    mut f: impl FnMut(&RecordRef<'_>, Vec<T>) -> bool,
) -> Result<(), ApiError> {
    let mut goes_on = Ok(true);
    newest(reader, content.kind.class(), |row| {
        if row.kind == content.kind {
            goes_on = reader.decode(content, &row).map(|items| f(&row, items));
        }
        matches!(goes_on, Ok(true))
    })?;
    goes_on.map(drop).map_err(unreadable)
}

/// Calls `f` for the records of a class, newest first, until it returns `false`.
pub fn newest(reader: &Reader, class: Class, mut f: impl FnMut(RecordRef<'_>) -> bool) -> Result<(), ApiError> {
    let scanned = reader.scan_newest(class, Seq(u64::MAX), |row| {
        if f(row) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.map_err(unreadable)
}
