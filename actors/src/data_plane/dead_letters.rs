//! Dead letters: reads and resubmits them.

mod replay;

use std::ops::ControlFlow;

use millpond_api::{
    self as api,
    configuration::ConfigurationApi,
    dead_letters::{DeadLetterApi, DeadLetterQuery, MaySend, Replay, Replayed},
};
use millpond_core::dead_letter::DeadLetter;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use millpond_store::{Reader, RowKind, Rows};

use self::replay::Replayer;
use crate::{DataPlaneHandle, journal::read::unreadable};

/// A list that takes more memory than this has only the beginnings of its further payloads.
const WHOLE_BYTES_MAX: usize = 32 << 20;
const BEGINNING_BYTES: usize = 1024;

#[boxed_async]
impl DeadLetterApi for DataPlaneHandle {
    async fn dead_letters(&self, asked: DeadLetterQuery) -> Result<Vec<api::dead_letters::DeadLetter>, ApiError> {
        let DeadLetterQuery { reason, device, after, since, limit, meter } = asked;
        self.read(move |reader| {
            let mut found = Vec::new();
            let mut bytes = 0;
            let mut charged = Ok(());
            each_dead_letter(reader, after.map_or(0, |after| after.saturating_add(1)), |id, letter| {
                let is_wanted = reason.is_none_or(|reason| reason == letter.reason)
                    && since.is_none_or(|since| letter.received >= since)
                    && device.as_ref().is_none_or(|device| *device == letter.device);
                if is_wanted {
                    let mut shown = api::dead_letters::DeadLetter::new(id, &letter);
                    if bytes > WHOLE_BYTES_MAX {
                        shown.shorten(BEGINNING_BYTES);
                    }
                    bytes += shown.memory_bytes();

                    charged = meter.add(shown.memory_bytes());
                    found.push(shown);
                }
                charged.is_ok() && found.len() < limit
            })?;
            Ok(charged.map(|()| found)?)
        })
        .await
    }

    async fn replay_dead_letters(
        &self,
        wanted: Replay,
        may_send: MaySend<'_>,
        configuration: Option<&dyn ConfigurationApi>,
    ) -> Result<Replayed, ApiError> {
        Replayer::new(self, may_send, configuration).run(wanted).await
    }
}

/// By number, big-endian.
const DEAD_LETTERS: Rows<DeadLetter> = Rows::new(RowKind::DeadLetter);

/// Calls `f` for dead letters from the number `from` on, until it returns `false`.
pub(super) fn each_dead_letter(
    reader: &Reader,
    from: u64,
    mut f: impl FnMut(u64, DeadLetter) -> bool,
) -> Result<(), ApiError> {
    let scanned = DEAD_LETTERS.range(reader, &from.to_be_bytes(), |key, letter| {
        let id = key.try_into().map(u64::from_be_bytes).unwrap_or(u64::MAX);
        if f(id, letter) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.map_err(unreadable)
}
