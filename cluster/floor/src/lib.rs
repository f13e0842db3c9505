//! The figures of the plant. One node stores each finished shift for the site. What is not stored, or is out of date, is
//! computed from ordinary queries when it is asked for, so every node has the same figures.
//!
//! ```text
//! readings ─┬─ survey ─┬─ days ─┬─ storing ─ shared rows ─ uplink ─ sites (in a cloud)
//! entries ──┘          └────────┴─ report ─ sums ─ routes, mailing, orders
//!    └─ notes ─ edits ─ questions
//! ```
//!
//! A survey of the shift that is running continues the sums in `running`. Its end gives the present `states`.

mod days;
mod edits;
mod entries;
mod letter;
mod mailing;
pub mod notes;
mod orders;
mod preview;
mod questions;
pub mod readings;
mod report;
mod running;
pub mod sites;
mod states;
mod stop_list;
mod storing;
mod sums;
mod survey;
pub mod tables;
mod timeline;

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::DataPlaneHandle;
use millpond_api::{
    notifications::Test,
    plant::{
        ComputedPreview, MachineStates, PlantApi, ProductChoice, Report, ReportQuery, ScrapEntry, StopReason, Timeline,
        production::{Entry, EntryChange, EntryList, OrderEntry, Orders},
    },
    queries::QueryApi,
};
use millpond_cloud::Cloud;
use millpond_core::{
    plant::{ComputedSpec, Plant},
    time::Timestamp,
};
use millpond_macros::boxed_async;
use millpond_plant::{history::History, plausible::Question};
use millpond_query::{ApiError, Query, budget::Meter};
use parking_lot::Mutex;

pub use self::storing::{ModelEdits, store_shifts};

pub struct Floor {
    pub plane: DataPlaneHandle,
    pub queries: Arc<dyn QueryApi>,
    cloud: Option<Cloud>,
    /// Why reports are not sent, by their names.
    unsent: Mutex<BTreeMap<String, String>>,
    /// Why the shifts of machines are not stored, by their names.
    unstored: Mutex<BTreeMap<String, String>>,
    history: Mutex<Option<Built>>,
    running: running::RunningShifts,
    first_days: orders::FirstDays,
    starts: states::EarlierStarts,
}

/// A history, and what it was built from.
struct Built {
    history: Arc<History>,
    plant: Arc<Plant>,
    edits: u64,
    corrections: u64,
}

impl Floor {
    pub fn new(plane: DataPlaneHandle, queries: Arc<dyn QueryApi>, cloud: Option<Cloud>) -> Floor {
        Floor {
            plane,
            queries,
            cloud,
            unsent: Mutex::default(),
            unstored: Mutex::default(),
            history: Mutex::default(),
            running: Default::default(),
            first_days: Default::default(),
            starts: states::EarlierStarts::default(),
        }
    }

    fn history(&self) -> Arc<History> {
        let plant = self.model();
        let books = self.plane.site.rows.corrections();
        let ledger = self.plane.site.rows.ledger();
        let edits = ledger.edits;
        let corrections = books.own().version();
        let mut built = self.history.lock();
        built.take_if(|of| !Arc::ptr_eq(&of.plant, &plant) || of.edits != edits || of.corrections != corrections);
        let build = || {
            let history = Arc::new(History::new(&ledger.versions, &plant, books.own(), self.plane.env.time().latest));
            Built { history, plant: plant.clone(), edits, corrections }
        };
        built.get_or_insert_with(build).history.clone()
    }

    /// For health.
    pub fn problems(&self) -> Vec<String> {
        let (settings, plant) = (self.plane.settings.now(), self.model());
        let rules = settings.rules.iter().map(|rule| ("rule", &rule.name, &rule.places));
        let receivers =
            settings.webhooks.iter().map(|receiver| ("receiver", &receiver.name, &receiver.audience.places));
        let mut problems = Vec::from_iter(
            self.unsent.lock().iter().map(|(name, why)| format!("the report {name} is not sent: {why}")),
        );
        if let Some((machine, why)) = self.unstored.lock().first_key_value() {
            problems.push(format!("the shifts of {machine} are not stored: {why}"));
        }
        for (kind, name, places) in rules.chain(receivers) {
            problems.extend(
                places.iter().filter_map(|place| Some(format!("{kind} {name}: {}", plant.knows(place).err()?))),
            );
        }
        problems.dedup();
        problems
    }
}

#[boxed_async]
impl PlantApi for Floor {
    fn model(&self) -> Arc<Plant> {
        self.plane.settings.now().plant.now()
    }

    async fn states(&self, machines: &[String], meter: Meter) -> Result<MachineStates, ApiError> {
        states::of(self, machines, self.plane.env.wall(), meter).await
    }

    async fn timeline(&self, query: Query) -> Result<Timeline, ApiError> {
        timeline::of(self, query).await
    }

    async fn report(&self, asked: ReportQuery) -> Result<Report, ApiError> {
        report::of(self, asked).await
    }

    async fn report_of_sites(&self, site: &str, tenant: Option<&str>, asked: ReportQuery) -> Result<Report, ApiError> {
        sites::report(self, site, tenant, asked).await
    }

    async fn give_reason(&self, device: &str, reason: &StopReason, by: &str) -> Result<(), ApiError> {
        edits::give_reason(self, device, reason, by).await
    }

    async fn choose_product(&self, device: &str, choice: ProductChoice, by: &str) -> Result<ProductChoice, ApiError> {
        edits::choose_product(self, device, choice, by).await
    }

    async fn enter_scrap(&self, device: &str, entry: ScrapEntry, by: &str) -> Result<ScrapEntry, ApiError> {
        edits::enter_scrap(self, device, entry, by).await
    }

    async fn enter_order(&self, device: &str, entry: OrderEntry, by: &str) -> Result<OrderEntry, ApiError> {
        edits::enter_order(self, device, entry, by).await
    }

    async fn entries(
        &self,
        places: Option<&[String]>,
        start: Timestamp,
        end: Timestamp,
        meter: Meter,
    ) -> Result<EntryList, ApiError> {
        entries::list(self, places, start..end, &meter).await
    }

    async fn entry(&self, device: &str, id: &str) -> Result<Option<Entry>, ApiError> {
        Ok(entries::find(self, device, id).await?.map(|entered| entered.listed(device)))
    }

    async fn check_entry(
        &self,
        device: &str,
        id: Option<&str>,
        change: EntryChange,
        by: &str,
        meter: Meter,
    ) -> Result<Vec<Question>, ApiError> {
        let draft = edits::Draft::new(self, device, id, change, by).await?;
        Ok(questions::about(self, &draft, meter).await)
    }

    async fn change_entry(&self, device: &str, id: &str, change: EntryChange, by: &str) -> Result<Entry, ApiError> {
        edits::Draft::new(self, device, Some(id), change, by).await?.save(self).await
    }

    async fn remove_entry(&self, device: &str, id: &str, by: &str) -> Result<Entry, ApiError> {
        edits::remove(self, device, id, by).await
    }

    async fn orders(&self, site: Option<&str>, tenant: Option<&str>, asked: ReportQuery) -> Result<Orders, ApiError> {
        orders::of(self, site, tenant, asked).await
    }

    async fn test_report(&self, name: &str) -> Result<Vec<Test>, ApiError> {
        self.send_example(name).await
    }

    async fn preview(&self, computed: ComputedSpec, device: &str, meter: Meter) -> Result<ComputedPreview, ApiError> {
        preview::of(self, computed, device, meter).await
    }
}
