//! The table `gaps`: what a query of all readings of a site warns of. A site has one part.

use millpond_core::{ids::device_hash, plant::clock::Date, time::Timestamp};
use millpond_query::{
    ApiError, Query,
    tables::{Part, PartQuery, Purpose, Row, Table},
    warnings::{Listed, Warning},
};

use super::{Site, text, word};

pub(super) async fn parts(site: &Site<'_>, asked: &PartQuery) -> Result<Listed<Part>, ApiError> {
    let mut version = 0;
    if asked.purpose != Purpose::Read {
        version = device_hash(&serde_json::json!(warnings(site).await?).to_string());
    }
    Ok(Listed::complete(vec![site.part(String::new(), Date::default(), version)]))
}

pub(super) async fn rows(site: &Site<'_>) -> Result<Listed<Row>, ApiError> {
    let row = |Warning { node, after, before, doubt, message, .. }: Warning| {
        Table::Gaps.definition().row([
            ("site", site.name.into()),
            ("message", message.into()),
            ("node", text(&node)),
            ("after_time", after.map(Timestamp::from_millis).into()),
            ("before_time", before.map(Timestamp::from_millis).into()),
            ("doubt", word(&doubt)),
        ])
    };
    Ok(Listed::complete(warnings(site).await?.into_iter().map(row).collect()))
}

async fn warnings(site: &Site<'_>) -> Result<Vec<Warning>, ApiError> {
    // No series has an empty name, so no reading is read.
    let query = Query { scope: site.scope.clone(), ..Query::of("", "", Timestamp::MIN..Timestamp::MAX) };
    let mut warnings = match site.node.source.query(query).await {
        // A site within a cell delivers only its shifts.
        Err(ApiError::NotFound(_)) => Vec::new(),
        answer => Vec::from_iter(answer?.warnings),
    };
    warnings.sort_by(|a, b| a.message.cmp(&b.message));
    warnings.dedup_by(|a, b| a.message == b.message);
    Ok(warnings)
}
