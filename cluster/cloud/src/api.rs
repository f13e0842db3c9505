//! The cloud's API for operators.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::cloud::{
    self, Adopted, ArchiveFile, CloudApi, Forgotten, JournalLedger, Repair, Repaired, SiteLedger, SiteOfCloud, Sites,
    SqlQuery,
};
use millpond_api::instructions::SiteReport;
use millpond_cluster::intake::JournalBalance;
use millpond_core::record::Class;
use millpond_lake::{Commit, File, Lake, Tier, results::noun};
use millpond_link::uplink::account::Balance;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, budget::Meter, scope::Scope, sql::SqlAnswer, tables::Purpose, warnings::Warnings};

use crate::{Cloud, archive::Archive, fleet, peers::LEDGERS};

/// By site.
pub(crate) type Ledgers = BTreeMap<String, Vec<JournalLedger>>;

#[boxed_async]
impl CloudApi for Cloud {
    fn tenant_of(&self, site: &str) -> String {
        self.context.settings.site(site).tenant
    }

    fn has_tenants(&self) -> bool {
        self.tenants().is_ok_and(|all| all.iter().any(|tenant| tenant != millpond_query::DEFAULT_TENANT))
    }

    async fn sites(&self, tenant: Option<&str>) -> Result<Sites, ApiError> {
        let (all, warnings) = self.ledgers(None).await?;
        let all =
            all.into_iter().filter(|(site, _)| self.context.is_of(tenant, site) && !self.context.is_removed(site));
        Ok(Sites { sites: all.map(|(site, rows)| self.site_row(site, &rows)).collect(), warnings })
    }

    async fn site_ledger(&self, tenant: Option<&str>, site: &str) -> Result<SiteLedger, ApiError> {
        let (mut all, warnings) = self.ledgers(Some(site)).await?;
        let rows = all.remove(site).filter(|_| self.context.is_of(tenant, site));
        let rows = rows.ok_or_else(|| ApiError::NotFound(format!("there are no records of a site `{site}` here")))?;
        Ok(SiteLedger { site: site.to_owned(), rows, warnings })
    }

    async fn archive(&self, tenant: Option<&str>) -> Result<cloud::Archive, ApiError> {
        let lake = self.opened_archive()?.lake();
        if lake.is_read() { shown(lake, &lake.newest(), tenant).await } else { Err(ApiError::Unavailable) }
    }

    async fn archive_now(&self) -> Result<cloud::Archive, ApiError> {
        let archive = self.opened_archive()?;
        for archive in self.context.archives.iter().rev() {
            archive.now().await.map_err(ApiError::Failed)?;
        }
        self.context.saver.now().await.map_err(ApiError::Failed)?;
        self.context.keeper.run(|keeper| Box::pin(keeper.round(Purpose::CatchUp))).await?;
        shown(archive.lake(), &archive.lake().newest(), None).await
    }

    async fn repair_archive(&self, Repair { accept_loss }: Repair) -> Result<Repaired, ApiError> {
        let mut changes = self.opened_archive()?.repair(accept_loss).await.map_err(ApiError::Failed)?;
        for (class, archive) in Class::RESULTS.into_iter().zip(&self.context.archives) {
            let named = |text: String| format!("results/{}: {text}", noun(class));
            let more = archive.repair(accept_loss).await.map_err(|why| ApiError::Failed(named(why)))?;
            changes.extend(more.into_iter().map(named));
        }
        Ok(Repaired {
            changes,
            problems: self.context.archives.iter().flat_map(|archive| archive.problems()).collect(),
        })
    }

    async fn adopt_archive(&self) -> Result<Adopted, ApiError> {
        self.opened_archive()?;
        crate::owner::adopt(&self.context).await
    }

    async fn forget_device(&self, scope: &Scope, device: &str) -> Result<Forgotten, ApiError> {
        crate::forget::forget(self, scope, device).await
    }

    /// Queries run one after the other, for a limited time, so that they do not impede deliveries.
    #[cfg(feature = "sql")]
    async fn sql(&self, SqlQuery { sql, limit, tenant }: SqlQuery, meter: Meter) -> Result<SqlAnswer, ApiError> {
        const LONGEST: millpond_core::time::Span = millpond_core::time::Span::from_secs(60);
        const ROWS_DEFAULT: usize = 10_000;
        const ROWS_MAX: usize = 100_000;
        let limit = limit.map_or(ROWS_DEFAULT, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        if !(1..=ROWS_MAX).contains(&limit) {
            return Err(ApiError::Invalid(format!("`limit` must be from 1 to {ROWS_MAX}")));
        }
        let (tenant, blocking) =
            (tenant.unwrap_or_else(|| millpond_query::DEFAULT_TENANT.to_owned()), self.context.env.blocking.clone());
        fleet::check_not_moving(&self.context, &tenant)?;
        // A client of SQL may not show warnings, so a loss that no one has accepted fails the query.
        let always = [millpond_core::time::Timestamp::MIN, millpond_core::time::Timestamp::MAX];
        if let Some(why) = self.context.archive(Class::Raw).and_then(|of| of.lacks(&tenant, None, always, true).pop()) {
            return Err(ApiError::Failed(format!("{why} (MP0406)")));
        }
        let scope = Scope { tenant: Some(tenant.clone()), site: None };
        let of_sites = self
            .warnings(&scope, &millpond_core::notice::Subject::of(millpond_query::warnings::Missing::Events, always));
        let answer = self.context.env.timeout(LONGEST, async {
            let _turn = self.context.sql.acquire().await;
            let crate::query::Tiers { journals, archived, whole_since } =
                crate::query::read_tiers(&self.context, &tenant, None, Ok).await?;
            let journals = journals.into_iter().map(|(source, journal)| (source.site.to_string(), journal)).collect();
            let unblock = Arc::new(move |job| blocking.run(job));
            let all =
                millpond_query::Query::of_events("", always[0]..always[1]).with_devices(Default::default(), Vec::new());
            let corrections =
                Arc::new(crate::corrections::select(&self.context, &tenant, None, &all).into_iter().collect());
            let readings = millpond_sql::Readings { tenant, journals, archived, whole_since, corrections, unblock };
            millpond_sql::answer(readings, self.context.tables().ok_or(ApiError::Unavailable)?, &sql, limit, &meter)
                .await
        });
        let too_long = |_| {
            ApiError::Invalid(format!(
                "the query takes longer than {LONGEST}: select a shorter time range or fewer devices"
            ))
        };
        let mut answer = answer.await.map_err(too_long)??;
        answer.warnings.add(of_sites);
        Ok(answer)
    }

    #[cfg(not(feature = "sql"))]
    async fn sql(&self, _: SqlQuery, _: Meter) -> Result<SqlAnswer, ApiError> {
        Err(ApiError::Invalid(
            "this program was built without SQL support: install `millpond-cloud`, or build it with `--features sql`"
                .into(),
        ))
    }
}

impl Cloud {
    pub(crate) fn opened_archive(&self) -> Result<&Archive, ApiError> {
        self.context.archive(Class::Raw).ok_or_else(|| ApiError::Invalid("this cloud has no archive".into()))
    }

    /// With the sites that are connected but have not delivered anything yet.
    pub(crate) async fn ledgers_here(&self, only: Option<&str>) -> Ledgers {
        let names = self
            .context
            .control
            .sites()
            .into_iter()
            .chain(self.context.replicas.all().into_iter().map(|(site, _)| site));
        let mut all = Ledgers::from_iter(
            names.filter(|site| only.is_none_or(|only| only == site)).map(|site| (site, Vec::new())),
        );
        for (site, rows) in &mut all {
            rows.extend(self.intake.lines(site).await.into_iter().flatten().map(row_of));
        }
        all
    }

    /// For each journal, the row of the node that has got furthest.
    async fn ledgers(&self, only: Option<&str>) -> Result<(Ledgers, Warnings), ApiError> {
        let mut all = self.ledgers_here(only).await;
        let answers = self.context.peers().ask(LEDGERS, &only.map(str::to_owned)).await?;
        let warnings = answers.warnings("the newest deliveries");
        for (site, more) in answers.given.into_iter().flat_map(|(_, of)| of) {
            let rows = all.entry(site).or_default();
            rows.extend(more);
            rows.sort_by_key(|row| {
                (
                    row.origin.clone(),
                    row.incarnation,
                    std::cmp::Reverse((row.records, row.delivered_by.is_some(), row.delivered)),
                )
            });
            rows.dedup_by_key(|row| (row.origin.clone(), row.incarnation));
        }
        Ok((all, warnings))
    }

    fn site_row(&self, site: String, lines: &[JournalLedger]) -> SiteOfCloud {
        let sum = |part: fn(&JournalLedger) -> u64| lines.iter().map(part).sum::<u64>();
        let firing = fleet::firing(&self.context, &site).len();
        let env = &self.context.env;
        let definitions = self.context.control.applied(&site);
        let presence = self.context.presence.read();
        let is_silent = presence.is_silent(&site, env.now()) == Some(true);
        let known = self.context.settings.site(&site);
        SiteOfCloud {
            tenant: known.tenant,
            region: known.region,
            place: known.place,
            nodes: lines.len(),
            connected: lines.iter().filter(|line| line.delivered_by.is_some() && !is_silent).count(),
            firing,
            heard_at: presence.silence(&site, env.now()).map(|silence| env.wall().saturating_sub(silence).as_millis()),
            report: presence
                .reports
                .get(&site)
                .map(|(_, report)| SiteReport { alerts: Default::default(), ..report.clone() }),
            records: sum(|line| line.records),
            delivered: sum(|line| line.delivered),
            at_site: sum(|line| line.at_site),
            missing: sum(|line| line.missing),
            definitions,
            site,
        }
    }
}

async fn shown(lake: &Lake, commit: &Commit, tenant: Option<&str>) -> Result<cloud::Archive, ApiError> {
    let file = |file: Arc<File>| ArchiveFile {
        path: file.path.clone(),
        tenant: file.tenant.to_string(),
        day: file.date(),
        tier: match file.tier {
            Tier::Warm => "warm",
            Tier::Cold => "cold",
        }
        .to_owned(),
        rows: file.rows,
        bytes: file.bytes,
    };
    let files: Vec<ArchiveFile> = lake.all_files(commit, tenant).await?.into_iter().map(file).collect();
    let (rows, bytes) = (files.iter().map(|file| file.rows).sum(), files.iter().map(|file| file.bytes).sum());
    Ok(cloud::Archive { manifest: commit.number, rows, bytes, files })
}

fn row_of(line: JournalBalance) -> JournalLedger {
    let Balance { records, delivered, aggregated, expired, quarantined, missing, at_site } = line.line;
    JournalLedger {
        name: line.account.name,
        origin: line.journal_id.origin.to_string(),
        incarnation: line.journal_id.incarnation.0,
        records,
        delivered,
        aggregated,
        expired,
        quarantined,
        missing,
        at_site,
        closed: at_site == 0 && missing == 0,
        applied: line.applied,
        delivered_by: line.by.map(|by| by.to_string()),
        clock_ahead_ms: line.account.clock_ahead_ms,
    }
}
