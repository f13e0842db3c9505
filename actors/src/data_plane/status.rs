//! The state of the data plane.

use millpond_api::actors::ActorState;
use millpond_api::overview::{Activity, Health, StatusApi, Topic};
use millpond_core::dead_letter::Reason;
use millpond_core::{age::EARLIEST, clock::judge::TrustedTime, time::Span};
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use prometheus::TextEncoder;

use crate::DataPlaneHandle;

impl DataPlaneHandle {
    /// Since the start.
    pub fn count_rejected(&self) -> u64 {
        Reason::ALL.iter().map(|reason| self.metrics.shards.rejected.with_label_values(&[reason.name()]).get()).sum()
    }

    pub fn count_accepted(&self) -> u64 {
        self.metrics.shards.accepted.get()
    }
}

#[boxed_async]
impl StatusApi for DataPlaneHandle {
    fn name(&self) -> String {
        self.settings.now().name.clone()
    }

    fn site_name(&self) -> Option<String> {
        self.settings.now().site().map(str::to_owned)
    }

    async fn activity(&self) -> Result<Activity, ApiError> {
        let retention = &self.settings.now().retention;
        Ok(Activity {
            events: self.count_accepted(),
            devices: self.count_devices().await?,
            quota_bytes: retention.max_bytes(),
            clock: self.env.clock.synchronization(),
        })
    }

    async fn health(&self) -> Health {
        let TrustedTime { wall, verdict, .. } = self.env.time();
        let mut of_clock = Vec::new();
        if wall < EARLIEST {
            of_clock.push(format!("the clock shows {wall}: events without a time get this one"));
        }
        if verdict.doubt().is_some() && self.env.judge.lock().has_lasting_doubt(self.env.now()) {
            of_clock.push(verdict.message());
        }
        if let Some(clock) = self.env.clock.synchronization().filter(|clock| clock.ignored != Span::ZERO) {
            let by = Span::from_millis(clock.ignored.as_millis());
            of_clock.push(format!("the system's clock was set by {by} without a time server: the node ignores that"));
        }
        let rows = self.reader.unreadable_rows().into_iter();
        let rows = rows
            .map(|(kind, count)| format!("{count} stored rows of the kind `{}` cannot be read (MP0402)", kind.name()));
        let unreadable = rows.chain(self.env.state_file_problems().await);
        self.health
            .health(self.env.now())
            .degraded_by(of_clock.into_iter().map(|text| Topic::Clock.notice(text)))
            .degraded_by(unreadable.map(|text| Topic::Unreadable.notice(text)))
            .degraded_by(self.notices.for_health())
    }

    fn actors(&self) -> Vec<ActorState> {
        self.supervisor.tree.list()
    }

    fn metrics(&self) -> String {
        self.metrics.in_flight_bytes.set(self.ingress.in_flight_bytes() as i64);
        self.metrics.windows_in_flight_bytes.set(self.ingress.windows().used() as i64);
        self.metrics.windows_in_flight_limit_bytes.set(self.ingress.windows().limit() as i64);
        self.env.clock.synchronization().inspect(|clock| self.metrics.clock.show(clock));
        self.metrics.clock.show_verdict(self.env.time().verdict);
        if let Ok(usage) = self.reader.stats() {
            self.metrics.store_bytes.set(usage.file_bytes as i64);
        }
        self.metrics.unreadable_rows.set(self.reader.unreadable_rows().values().sum::<usize>() as i64);
        TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap_or_default()
    }
}
