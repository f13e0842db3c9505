//! Finds records, newest first, in all streams.

use std::{cmp::Reverse, collections::BTreeMap};

use millpond_api::audit::{AuditPage, AuditQuery, AuditRecord};
use millpond_core::time::Timestamp;
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};
use millpond_store::Reader;

use super::{Head, Share, StreamId, Trail, rows};
use crate::journal::read::{read, unreadable};

/// A page ends before its records exceed this size.
const PAGE_BYTES_MAX: u64 = 2 << 20;

/// Orders all records: the position, and the number of the stream.
type Place = (i64, u64);

/// A stream to search.
struct Searched {
    stream: StreamId,
    head: Head,
    site: Option<String>,
    /// On a cloud node: the tenant of the site that delivered it.
    tenant: Option<String>,
}

impl Trail {
    /// Stores the counts of repetitions so far, and waits for the disk. False when that takes too long.
    pub async fn catch_up(&self) -> bool {
        self.0.state.lock().pending.count(self.0.env.wall());
        self.stored().await
    }

    /// The records on this node. `warnings` name the peers whose records it may lack.
    ///
    /// # Errors
    /// When the query is invalid, or the store cannot be read.
    pub async fn page(&self, asked: AuditQuery, mut warnings: Warnings) -> Result<AuditPage, ApiError> {
        let before = asked.before.as_deref().map(place_of).transpose()?.unwrap_or((i64::MAX, 0));
        let before = before.min((asked.end.map_or(i64::MAX, |end| end.0), 0));

        if !self.catch_up().await {
            let message = format!("{} cannot store its newest records, which are missing here", self.0.node);
            warnings.add([Warning::new(self.0.node.clone(), Missing::Audit, message)]);
        }
        let searched = self.searched(&asked, self.0.site.as_deref());
        let cut = searched.iter().filter(|of| of.stream.share == Share::Changes);
        let cut = cut.filter(|of| asked.tenant.is_none() || of.tenant.is_some()).filter_map(|of| of.head.cut).max();
        let cut = cut.map(Timestamp).filter(|cut| asked.start.is_none_or(|start| start <= *cut));
        let reader = self.0.reader.clone();
        let (records, next) = read(&self.0.env, move || find(&reader, &searched, &asked, before)).await?;
        if let Some(cut) = cut.filter(|_| next.is_none()) {
            let message =
                format!("changes until {cut} were deleted, because they exceeded `retention.audit.max_bytes`");
            let warning = Warning::new(self.0.node.clone(), Missing::Audit, message);
            warnings.add([Warning { before: Some(cut.as_millis()), ..warning }]);
        }
        Ok(AuditPage { records, next, warnings })
    }

    /// The streams that can have what is asked for, those with the newest records first.
    fn searched(&self, asked: &AuditQuery, own_site: Option<&str>) -> Vec<Searched> {
        let of = |(stream, head): (&StreamId, &Head)| {
            let delivered = Some(stream.site.as_str()).filter(|site| !site.is_empty());
            let site = delivered.or(own_site);
            let tenant = delivered.map(|site| self.0.tenants.site(site).tenant);
            let is_wanted = asked.site.as_deref().is_none_or(|wanted| site == Some(wanted))
                && (asked.tenant.is_none() || tenant.is_none() || asked.tenant == tenant);
            is_wanted.then(|| Searched {
                stream: stream.clone(),
                head: head.clone(),
                site: site.map(Into::into),
                tenant,
            })
        };
        let mut searched: Vec<Searched> = self.0.state.lock().streams.iter().filter_map(of).collect();
        searched.sort_by_key(|of| Reverse(of.head.last));
        searched
    }
}

/// The records of a page, and the id of the last one if there are more.
fn find(
    reader: &Reader,
    searched: &[Searched],
    asked: &AuditQuery,
    before: Place,
) -> Result<(Vec<AuditRecord>, Option<String>), ApiError> {
    let start = asked.start.map_or(0, |start| start.0);
    let (mut found, mut bytes, mut is_readable) = (BTreeMap::<Place, (AuditRecord, u64)>::new(), 0, true);
    // The newest record that did not fit.
    let mut omitted: Option<Place> = None;
    for Searched { stream, head, site, tenant } in searched {
        let read = rows::backward(reader, stream, before.0.saturating_add(1), |row| {
            let place = (row.position, stream.number);
            if place >= before {
                return true;
            }
            if row.position < start || Some(place) < omitted {
                return false;
            }
            let Ok(mut record) = serde_json::from_slice::<AuditRecord>(&row.json) else {
                is_readable = false;
                return false;
            };
            // A site cannot choose its name or its tenant.
            (record.site, record.author.tenant) = (site.clone(), tenant.clone().or(record.author.tenant));
            if asked.matches(&record) {
                (record.id, record.node) = (format!("{}-{:016x}", place.0, place.1), head.node.clone());
                bytes += row.bytes();
                found.insert(place, (record, row.bytes()));
            }
            while (found.len() > asked.limit || bytes > PAGE_BYTES_MAX)
                && let Some((place, (_, size))) = found.pop_first()
            {
                (omitted, bytes) = (Some(place), bytes - size);
            }
            true
        });
        read.map_err(unreadable)?;
    }
    if !is_readable {
        return Err(ApiError::Failed("a record of the audit trail cannot be read".into()));
    }
    let records: Vec<AuditRecord> = found.into_values().rev().map(|(record, _)| record).collect();
    let next = omitted.and(records.last()).map(|last| last.id.clone());
    Ok((records, next))
}

fn place_of(id: &str) -> Result<Place, ApiError> {
    let place = id.split_once('-').and_then(|(at, number)| at.parse().ok().zip(u64::from_str_radix(number, 16).ok()));
    place.ok_or_else(|| ApiError::Invalid(format!("`before` is {id:?}, which is not the id of a record")))
}
