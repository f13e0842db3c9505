//! What [the plant's tables](millpond_query::tables) need of a cloud.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Weak,
};

use millpond_api::alerts::Alert;
use millpond_core::{plant::clock::Date, record::Class, time::Timestamp};
use millpond_lake::plant::PlantTables;
use millpond_query::{ApiError, tables::Tables};

use crate::{Cloud, fleet};

impl Cloud {
    /// From now on, the archive and SQL have these tables. They are made from the cloud's answers, so they start after it.
    pub fn keep_tables(&self, tables: Weak<dyn Tables>) {
        self.context.tables.get_or_init(|| tables);
    }

    pub fn plant_tables(&self) -> Option<PlantTables> {
        self.context.archive(Class::Raw).map(|archive| PlantTables::beside(archive.lake()))
    }

    /// The sites with records here, of one tenant or of all.
    ///
    /// # Errors
    /// As long as the commit could not be read.
    pub fn sites_of_tenant(&self, tenant: Option<&str>) -> Result<BTreeSet<String>, ApiError> {
        Ok(self.context.known_sites()?.into_iter().filter(|site| self.context.is_of(tenant, site)).collect())
    }

    /// The days of a range with archived records of a site. Each has the number of rows in their files.
    ///
    /// # Errors
    /// When the archive cannot be read, or the site's records are moving to another tenant.
    pub async fn archived_days(
        &self,
        class: Class,
        site: &str,
        range: &Range<Timestamp>,
    ) -> Result<BTreeMap<Date, u64>, ApiError> {
        let mut days = BTreeMap::new();
        let Some(archive) = self.context.archive(class) else { return Ok(days) };
        let tenant = self.context.settings.site(site).tenant;
        fleet::check_not_moving(&self.context, &tenant)?;
        let commit = archive.lake().is_read().then(|| archive.lake().newest()).ok_or(ApiError::Unavailable)?;
        let dates = Date::in_utc(range.start)..=Date::in_utc(range.end);
        for period in commit.periods(Some(&tenant)) {
            let (first, last) = period.times();
            if first > range.end.0 || last < range.start.0 || !period.may_have_site(site) {
                continue;
            }
            for file in archive.lake().files(&period).await? {
                let has_site = file.spans.as_ref().is_none_or(|spans| spans.iter().any(|of| *of.source.site == *site));
                if has_site && dates.contains(&Date(file.day)) {
                    *days.entry(Date(file.day)).or_default() += file.rows;
                }
            }
        }
        Ok(days)
    }

    /// Those of a site that have not ended, and its last other ones.
    pub fn recent_alerts(&self, site: &str) -> Vec<Alert> {
        let table = self.context.facts.read();
        let book = self.context.plane.site.rows.wishes();
        let alerts = table.sites.get(site).into_iter().flat_map(|known| known.alerts.values());
        let ended = |alert: &millpond_core::alert::Alert| book.ends(site)?.get(&alert.id).map(|end| end.of(alert));
        alerts.map(|alert| Alert::from(ended(alert).as_ref().unwrap_or(alert))).collect()
    }
}
