//! The figures of the plant. They are computed from ordinary queries when they are asked for, so every node has the same,
//! and late events and a corrected model count.

mod letter;
mod mailing;
mod preview;
pub mod readings;
mod report;
mod timeline;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use millpond_actors::{DataPlaneHandle, site::logbook::Note};
use millpond_api::{
    notifications::Test,
    plant::{ComputedPreview, PlantApi, Report, ReportQuery, StopReason, Timeline},
    queries::QueryApi,
};
use millpond_core::{
    plant::{ComputedSpec, Plant},
    time::Timestamp,
};
use millpond_query::{ApiError, Query, budget::Meter};
use parking_lot::Mutex;

const REASON_CHARS_MAX: usize = 200;

pub struct Floor {
    pub plane: DataPlaneHandle,
    pub queries: Arc<dyn QueryApi>,
    /// Why reports are not sent, by their names.
    pub unsent: Mutex<BTreeMap<String, String>>,
}

impl Floor {
    /// For health.
    pub fn problems(&self) -> Vec<String> {
        let (settings, plant) = (self.plane.settings.now(), self.model());
        let rules = settings.rules.iter().map(|rule| ("rule", &rule.name, &rule.places));
        let receivers =
            settings.webhooks.iter().map(|receiver| ("receiver", &receiver.name, &receiver.audience.places));
        let mut problems = Vec::from_iter(
            self.unsent.lock().iter().map(|(name, why)| format!("the report {name} is not sent: {why}")),
        );
        for (kind, name, places) in rules.chain(receivers) {
            problems.extend(
                places.iter().filter_map(|place| Some(format!("{kind} {name}: {}", plant.knows(place).err()?))),
            );
        }
        problems.dedup();
        problems
    }

    /// Those that end after a time, in the order of their ends.
    async fn reasons(&self, device: &str, after_ms: i64) -> Result<Vec<Note>, ApiError> {
        // They were given under the name that the device had at that time.
        let names = self.plane.site.rows.corrections().own().targets(device, Timestamp::MIN..Timestamp::MAX);
        let from = format!("{:019}", after_ms.max(0));
        let mut all = self.plane.notes(&format!("stops/{device}"), &from).await?;
        for former in names.iter().filter(|target| target.device != device) {
            let notes = self.plane.notes(&format!("stops/{}", former.device), &from).await?;
            all.extend(notes.into_iter().filter(|note| note.start < former.end.as_millis()));
        }
        all.sort_by_key(|note| note.end);
        Ok(all)
    }
}

#[async_trait]
impl PlantApi for Floor {
    fn model(&self) -> Arc<Plant> {
        self.plane.settings.now().plant.now()
    }

    async fn timeline(&self, query: Query) -> Result<Timeline, ApiError> {
        timeline::of(self, query).await
    }

    async fn report(&self, asked: ReportQuery) -> Result<Report, ApiError> {
        report::of(self, asked).await
    }

    async fn give_reason(&self, device: &str, reason: &StopReason, by: &str) -> Result<(), ApiError> {
        let (&StopReason { start, end, .. }, now) = (reason, self.plane.env.wall().as_millis());
        let text = Vec::from_iter(reason.reason.split_whitespace()).join(" ");
        if self.model().machine(device).is_none() {
            return Err(ApiError::NotFound(format!("the plant has no machine `{device}`")));
        } else if !(0..end.min(now)).contains(&start) || text.chars().count() > REASON_CHARS_MAX {
            let problem = format!(
                "a reason has at most {REASON_CHARS_MAX} characters, and a `start` in the past and before its `end`"
            );
            return Err(ApiError::Invalid(problem));
        }
        // A correction counts, also when this node's clock is behind.
        let version =
            self.reasons(device, start).await?.iter().fold(now, |version, known| version.max(known.version + 1));
        let note = Note { version, start, end: end.min(now), text, by: by.to_owned() };
        self.plane.write_note(&format!("stops/{device}"), &format!("{:019}-{start}", note.end), &note).await
    }

    async fn test_report(&self, name: &str) -> Result<Vec<Test>, ApiError> {
        self.send_example(name).await
    }

    async fn preview(&self, computed: ComputedSpec, device: &str, meter: Meter) -> Result<ComputedPreview, ApiError> {
        preview::of(self, computed, device, meter).await
    }
}
