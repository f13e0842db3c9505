//! Reads journals off the executor.

use std::sync::Arc;

use millpond_core::time::Span;
use millpond_env::Env;
use millpond_query::{ApiError, Journal, PartialResult, Query, find_in};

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
