//! What health says about data that is lost, or is about to be.

use millpond_api::sinks::SinkApi;
use millpond_core::{losses::Losses, record::Class, time::Span};

use super::Parts;

const CODE: &str = "MP0408";
const NAMED_MAX: usize = 5;
/// A sink that lags by less is up to date.
const LAG_MIN: Span = Span::from_secs(60);

pub(super) fn reasons(losses: &Losses) -> Vec<String> {
    let mut reasons = Vec::from_iter(losses.open().take(NAMED_MAX).map(|entry| format!("lost {entry} ({CODE})")));
    let count = losses.open().count();
    if count > NAMED_MAX {
        reasons.push(format!("`millpond losses` lists all {count} losses ({CODE})"));
    }
    reasons
}

impl Parts {
    /// The sinks whose oldest items will soon be deleted. The journal is their queue.
    pub(super) fn lagging_sinks(&self) -> Vec<String> {
        let lag = |seconds: u64| Span::from_secs(seconds.min(u32::MAX.into()) as i64);
        let mut sinks = self.sinks.sinks();
        sinks.retain(|sink| {
            self.cloud.is_none() && lag(sink.lag_s) >= LAG_MIN && lag(sink.lag_s).0 >= self.reach().0 / 5 * 4
        });
        let reason = |name: &str| format!("the sink {name} is so far behind that retention will soon delete its items");
        sinks.iter().map(|sink| reason(&sink.name)).collect()
    }

    /// How old events get in the journal.
    fn reach(&self) -> Span {
        let settings = self.plane.settings.now();
        let max_age = settings.retention.raw_max_age();
        let Ok(usage) = self.plane.reader.stats() else { return max_age };
        let raw = usage.class(Class::Raw);
        let stored = Span::from_millis(self.plane.ages.stamp_ms().saturating_sub(raw.oldest_ms));
        let times = settings.retention.raw.max_bytes as f64 / raw.bytes.max(1) as f64;
        max_age.min(Span((stored.0 as f64 * times) as i64))
    }
}
