//! Tells health and answers of the records that a node could not decode, in any of its journals.

use std::{collections::BTreeSet, sync::Arc};

use millpond_actors::DataPlaneHandle;
use millpond_cluster::sites::SiteReplicas;
use millpond_core::record::RecordKind;
use millpond_query::{
    DEFAULT_TENANT,
    warnings::{Missing, Warning},
};

/// Health and a response name so many.
const NAMED_MAX: usize = 10;

#[derive(Clone)]
pub struct Undecodable {
    pub plane: DataPlaneHandle,
    pub other_sites: Arc<SiteReplicas>,
}

impl Undecodable {
    /// The kinds of such records, each with its site. That is `None` for the node's own.
    fn kinds(&self) -> BTreeSet<(Option<String>, RecordKind)> {
        let replicas = self.plane.site.replicas().unwrap_or_default();
        let readers = replicas.iter().map(|replica| &replica.reader).chain([&self.plane.reader]);
        let own = readers.flat_map(|reader| reader.undecodable_records()).map(|(kind, _)| (None, kind));
        own.chain(self.other_sites.undecodable().into_iter().map(|(site, kind)| (Some(site), kind))).collect()
    }

    pub fn problems(&self) -> Vec<String> {
        self.kinds().iter().take(NAMED_MAX).map(|(site, kind)| sentence(site.as_deref(), *kind)).collect()
    }

    /// For a response with the events or the panes of a tenant.
    pub fn warnings(&self, missing: Missing, tenant: Option<&str>) -> Vec<Warning> {
        let tenant = tenant.unwrap_or(DEFAULT_TENANT);
        let mut found = self.kinds();
        found.retain(|(site, _)| match site {
            Some(site) => self.plane.site.tenants.belongs_to(site, tenant),
            None => tenant == DEFAULT_TENANT,
        });
        found.retain(|(_, kind)| match kind {
            RecordKind::Events | RecordKind::LeftOut => true,
            RecordKind::Panes => missing == Missing::Panes,
            RecordKind::Alerts | RecordKind::Late | RecordKind::DropRange | RecordKind::Homes | RecordKind::Twin => {
                false
            }
        });
        let sentences = found.iter().take(NAMED_MAX).map(|(site, kind)| sentence(site.as_deref(), *kind));
        sentences.map(|message| Warning::new(String::new(), missing, message)).collect()
    }
}

fn sentence(site: Option<&str>, kind: RecordKind) -> String {
    let effect = if kind == RecordKind::LeftOut { "events may count twice" } else { "they are missing" };
    format!("some {} of {} cannot be read (MP0402): {effect}", kind.items(), site.unwrap_or("this site"))
}

#[cfg(test)]
mod tests {
    use millpond_api::windows::PaneQuery;
    use millpond_env::testing::Memory;
    use millpond_store::Append;

    use super::*;
    use crate::testing::{config, open, publish};

    #[tokio::test]
    async fn a_node_starts_with_undecodable_records_and_no_answer_hides_them() {
        let memory = Memory::default();
        let node = open(&memory, config()).await;
        publish(&node, &["press"], 0..5).await;
        for kind in [RecordKind::LeftOut, RecordKind::Homes, RecordKind::Late, RecordKind::DropRange] {
            assert!(node.plane.writer.write(kind.class(), vec![Append::new(kind, vec![0xc1])], Vec::new()).await);
        }
        node.close().await;

        let node = open(&memory, config()).await;
        let services = node.services.clone();
        assert!(services.windows.late("each", 10).await.is_err());
        assert!(services.journal.drop_ranges(10).await.is_err());
        let asked: PaneQuery = serde_json::from_str(r#"{"window":"each","limit":10}"#).expect("a query");
        let warnings = services.windows.window(asked).await.expect("panes").warnings;
        assert!(warnings.iter().any(|warning| warning.message.ends_with("events may count twice")), "{warnings:?}");
        let reasons = services.status.health().await.reasons;
        assert_eq!(reasons.iter().filter(|reason| reason.text.contains("MP0402")).count(), 4, "{reasons:?}");
        node.close().await;
    }
}
