//! A client that lists the panes at each node shortly before the end, and notes which of the lists warn.

use std::collections::BTreeMap;

use millpond_env::Env;
use millpond_query::warnings::{Missing, Warnings};

use super::{Floor, NodeAddresses, rollout};
use crate::{scenario::Scenario, witness::PaneList};

impl Floor {
    /// A cloud is asked for its own windows, and for those of each site that delivers to it.
    pub fn read_panes(&self, env: &Env, scenario: &Scenario, all: &BTreeMap<String, NodeAddresses>) {
        for node in &scenario.nodes {
            let to = &all[&node.name];
            let mut lists = BTreeMap::from([(None, &to.config)]);
            for (sender, site) in scenario.delivering_to(node) {
                lists.insert(Some(site.to_owned()), &all[sender].config);
            }
            for (site, config) in lists {
                for window in &config.windows {
                    let list = PaneList { node: node.name.clone(), site: site.clone(), window: window.name.clone() };
                    env.spawn(read(env.clone(), self.clone(), to.clone(), list));
                }
            }
        }
    }
}

async fn read(env: Env, floor: Floor, to: NodeAddresses, list: PaneList) {
    let Some(client) = rollout::client(&env, &to) else { return };
    floor.until_last_look(&env).await;
    let of_site = list.site.as_ref().map(|site| format!("&site={site}")).unwrap_or_default();
    let Ok(response) = client.get(&format!("/v1/windows/{}?limit=10000{of_site}", list.window)).await else { return };
    if Warnings::in_json(&response).iter().any(|warning| warning.missing == Missing::Panes) {
        floor.with_witness(|witness| witness.warning_pane_lists.insert(list));
    }
}
