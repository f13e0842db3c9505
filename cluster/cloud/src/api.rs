//! The cloud's API for operators.

use async_trait::async_trait;
use millpond_api::cloud::{
    self, ArchiveFile, CloudApi, Forgotten, JournalLedger, SiteLedger, SiteOfCloud, Sites, SqlQuery,
};
use millpond_lake::{File, Manifest, Tier};
use millpond_proto::uplink::account::Balance;
use millpond_query::{ApiError, DEFAULT_TENANT, budget::Meter, sql::SqlAnswer};

use crate::{Cloud, JournalBalance, archive::Archive};

#[async_trait]
impl CloudApi for Cloud {
    async fn sites(&self, tenant: Option<&str>) -> Result<Sites, ApiError> {
        let mut names = self.inner.control.sites();
        names.extend(self.inner.replicas.all().into_iter().map(|(site, _)| site));
        names.retain(|site| self.is_of(tenant, site));
        names.sort();
        names.dedup();
        let mut sites = Vec::new();
        for name in names {
            sites.push(self.site_row(name).await);
        }
        Ok(Sites { sites })
    }

    async fn site_ledger(&self, tenant: Option<&str>, site: &str) -> Result<SiteLedger, ApiError> {
        let lines = match self.lines(site).await.filter(|_| self.is_of(tenant, site)) {
            Some(lines) => lines,
            // The site is connected but has not delivered anything yet.
            None if self.is_of(tenant, site) && self.inner.control.sites().iter().any(|known| known == site) => {
                Vec::new()
            }
            None => return Err(ApiError::NotFound(format!("there are no records of a site `{site}` here"))),
        };
        Ok(SiteLedger { site: site.to_owned(), rows: lines.into_iter().map(row_of).collect() })
    }

    async fn archive(&self, tenant: Option<&str>) -> Result<cloud::Archive, ApiError> {
        let lake = self.opened_archive()?.lake();
        if lake.is_read() { Ok(shown(&lake.manifest(), tenant)) } else { Err(ApiError::Unavailable) }
    }

    async fn archive_now(&self) -> Result<cloud::Archive, ApiError> {
        let manifest = self.opened_archive()?.now(self).await.map_err(ApiError::Failed)?;
        Ok(shown(&manifest, None))
    }

    async fn forget_device(&self, tenant: Option<&str>, device: &str) -> Result<Forgotten, ApiError> {
        let tenant = tenant.unwrap_or(DEFAULT_TENANT);
        let remains = self.opened_archive()?.forget(self, tenant, device).await.map_err(ApiError::Failed)?;
        Ok(Forgotten {
            device: device.to_owned(),
            tenant: tenant.to_owned(),
            rows_in_files_to_be_swept: remains.iter().map(|remains| remains.rows).sum(),
        })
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
        let (tenant, blocking) = (tenant.unwrap_or_else(|| DEFAULT_TENANT.to_owned()), self.inner.env.blocking.clone());
        let answer = self.inner.env.timeout(LONGEST, async {
            let _turn = self.inner.sql.acquire().await;
            let crate::query::Tiers { journals, archived } = self.read_tiers(&tenant, None, Ok).await?;
            let journals = journals.into_iter().map(|(source, journal)| (source.site.to_string(), journal)).collect();
            let unblock = std::sync::Arc::new(move |job| blocking.run(job));
            millpond_sql::answer(millpond_sql::Readings { tenant, journals, archived, unblock }, &sql, limit, &meter)
                .await
        });
        answer.await.unwrap_or_else(|_| {
            Err(ApiError::Invalid(format!(
                "the query takes longer than {LONGEST}: select a shorter time range or fewer devices"
            )))
        })
    }

    #[cfg(not(feature = "sql"))]
    async fn sql(&self, _: SqlQuery, _: Meter) -> Result<SqlAnswer, ApiError> {
        Err(ApiError::Invalid("this program was built without SQL support: build it with `--features sql`".into()))
    }
}

impl Cloud {
    fn is_of(&self, tenant: Option<&str>, site: &str) -> bool {
        tenant.is_none_or(|tenant| self.inner.settings.site(site).tenant == tenant)
    }

    fn opened_archive(&self) -> Result<&Archive, ApiError> {
        self.inner.archive.as_deref().ok_or_else(|| ApiError::Invalid("this cloud has no archive".into()))
    }

    async fn site_row(&self, site: String) -> SiteOfCloud {
        let lines = self.lines(&site).await.unwrap_or_default();
        let sum = |part: fn(&Balance) -> u64| lines.iter().map(|line| part(&line.line)).sum::<u64>();
        let known = self.inner.settings.site(&site);
        SiteOfCloud {
            tenant: known.tenant,
            region: known.region,
            place: known.place,
            nodes: lines.len(),
            connected: lines.iter().filter(|line| line.by.is_some()).count(),
            records: sum(|line| line.records),
            delivered: sum(|line| line.delivered),
            at_site: sum(|line| line.at_site),
            missing: sum(|line| line.missing),
            definitions: self.inner.control.applied(&site),
            site,
        }
    }
}

fn shown(manifest: &Manifest, tenant: Option<&str>) -> cloud::Archive {
    let is_of = |file: &&File| tenant.is_none_or(|tenant| *file.tenant == *tenant);
    let file = |file: &File| ArchiveFile {
        path: file.path.clone(),
        tenant: file.tenant.to_string(),
        day: file.date.clone(),
        tier: match file.tier {
            Tier::Warm => "warm",
            Tier::Cold => "cold",
        },
        rows: file.rows,
        bytes: file.bytes,
    };
    let files: Vec<ArchiveFile> = manifest.files.iter().filter(is_of).map(file).collect();
    let (rows, bytes) = (files.iter().map(|file| file.rows).sum(), files.iter().map(|file| file.bytes).sum());
    cloud::Archive { manifest: manifest.number, rows, bytes, files }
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
