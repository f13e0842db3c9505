//! The notices of the records that a node could not decode, in any of its journals.

use std::collections::BTreeSet;

use millpond_actors::DataPlaneHandle;
use millpond_cluster::sites::SiteReplicas;
use millpond_core::{
    notice::{Missing, Notice, Topic},
    record::RecordKind,
};

pub(super) fn notices(plane: &DataPlaneHandle, other_sites: &SiteReplicas) -> Vec<Notice> {
    let replicas = plane.site.replicas().unwrap_or_default();
    let readers = replicas.iter().map(|replica| &replica.reader).chain([&plane.reader]);
    let own = readers.flat_map(|reader| reader.undecodable_records()).map(|(kind, _)| (None, kind));
    let kinds =
        BTreeSet::from_iter(own.chain(other_sites.undecodable().into_iter().map(|(site, kind)| (Some(site), kind))));
    kinds.into_iter().map(|(site, kind)| notice(site, kind)).collect()
}

/// `site` is `None` for the node's own.
fn notice(site: Option<String>, kind: RecordKind) -> Notice {
    let affects = match kind {
        RecordKind::Events | RecordKind::LeftOut => vec![Missing::Events, Missing::Panes],
        RecordKind::Panes => vec![Missing::Panes],
        RecordKind::Alerts => vec![Missing::Alerts],
        RecordKind::Late | RecordKind::DropRange | RecordKind::Homes | RecordKind::Twin | RecordKind::Corrected => {
            Vec::new()
        }
    };
    let text = sentence(site.as_deref(), kind);
    Notice { affects, site, ..Topic::Unreadable.notice(text) }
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
        let warnings = services.windows.window(None, asked).await.expect("panes").warnings;
        assert!(warnings.iter().any(|warning| warning.message.ends_with("events may count twice")), "{warnings:?}");
        let reasons = services.status.health().await.reasons;
        assert_eq!(reasons.iter().filter(|reason| reason.text.contains("MP0402")).count(), 4, "{reasons:?}");
        node.close().await;
    }
}
