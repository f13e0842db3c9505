//! What a shard learns about accepted events: which metrics are text, and what a schema on trial would reject.

use millpond_core::{admission::Admitted, batch::Batch, description::rows::Row, time::Timestamp};
use millpond_payload::guesses::TextFinder;
use millpond_store::Put;

use super::Arguments;
use crate::site::rows::DESCRIPTIONS;

#[derive(Default)]
pub struct Observer {
    texts: TextFinder,
}

impl Observer {
    pub fn look_at(&mut self, batch: &Batch, admitted: &Admitted, received: Timestamp, args: &mut Arguments) {
        // A rejected text must not change how the next numbers are read.
        if admitted.rejected == 0 {
            self.texts.look_at(batch, &admitted.devices, &args.site.rows.guesses);
        }
        if args.core.gate.has_trials() {
            for (position, counts) in args.core.gate.try_schemas(batch, admitted) {
                args.site.trials.add(&args.settings, position, counts, received);
            }
        }
    }
}

/// The guesses that the next commit stores with its events.
pub fn guesses(args: &Arguments) -> impl Iterator<Item = Put> {
    args.site.rows.guesses.unsaved().into_iter().map(Row::Guess).map(|row| DESCRIPTIONS.put(&row.key(), &row))
}
