//! Draws what lies above the site: the archive of its cloud, a cloud above that, and a second cell.
//!
//! This is drawn last, so the site and its faults do not depend on it.

use toml::{Table, Value, toml};

use super::{CLOUD, Plant, range};

const ABOVE: &str = "world";

fn uplink(cloud: &str) -> Table {
    toml! { site = cloud classes = ["alert", "state", "pane", "raw"] uplink = true }
}

fn takes(site: &str) -> Table {
    toml! { site = site classes = [] }
}

impl Plant<'_> {
    pub(super) fn draw_clouds(&mut self) {
        if self.clouds.is_empty() {
            return;
        }
        self.draw_archive();
        if self.chance(0.5) {
            self.draw_cloud_above();
        }
    }

    fn nodes_of_cloud(&mut self) -> impl Iterator<Item = &mut Table> {
        self.entries("node").filter(|node| node["site"].as_str() == Some(CLOUD))
    }

    /// Nodes that share it race with their commits and merges.
    fn draw_archive(&mut self) {
        let first = self.clouds[0];
        let is_shared = self.clouds.len() > 1 && self.chance(0.7);
        let rots = self.chance(0.4);
        let hot = self.pick(&["10s", "10s", "7d"]);
        for node in self.nodes_of_cloud().filter(|_| is_shared || rots) {
            node.insert("upkeep_every".into(), "12s".into());
            node["config"]["cloud"]["archive_every"] = "3s".into();
            if is_shared {
                node["config"]["cloud"]["hot"] = hot.into();
                if node["name"].as_str() != Some(first) {
                    node.insert("store_of".into(), first.into());
                }
            }
        }
        if rots {
            let files = self.pick(&[1, 5, 20]);
            let others = self.pick(&[0, 10, 100]);
            self.add(
                "fault",
                toml! { kind = "rot" node = first files = files others = others every = (range(8000, 40_000)) },
            );
        }
    }

    fn draw_cloud_above(&mut self) {
        let windows = self.config.get("windows").cloned().unwrap_or(Value::Array(Vec::new()));
        for node in self.nodes_of_cloud() {
            node["trusts"].as_array_mut().into_iter().for_each(|trusts| trusts.push(uplink(ABOVE).into()));
            node["config"]
                .as_table_mut()
                .into_iter()
                .for_each(|config| _ = config.insert("windows".into(), windows.clone()));
        }
        let hot = self.pick(&["10s", "7d"]);
        let config = toml! { windows = (windows.clone()) cloud = { archive_every = "10s", hot = hot } };
        let mut cells = vec![takes(CLOUD)];
        let mut nodes = vec!["top"];
        if self.chance(0.5) {
            let trusts = vec![takes("forge"), uplink(ABOVE)];
            self.add(
                "node",
                toml! { name = "far" site = "overseas" cloud = true trusts = trusts config = (config.clone()) },
            );
            let trusts = vec![uplink("overseas")];
            self.add(
                "node",
                toml! { name = "anvil" site = "forge" founder = true trusts = trusts config = { windows = windows } },
            );
            self.add("fleet", toml! { name = "hammers" node = "anvil" devices = 1 every = "2s" keep_alive = true });
            cells.push(takes("overseas"));
            nodes.extend(["far", "anvil"]);
        }
        self.add("node", toml! { name = "top" site = ABOVE cloud = true trusts = cells config = config });
        for (kind, key) in [("power_loss", "down"), ("partition", "lasts")] {
            if self.chance(0.5) {
                let mut fault = toml! { kind = kind node = (self.pick(&nodes)) every = (range(10_000, 70_000)) };
                fault.insert(key.into(), range(1000, 40_000).into());
                self.add("fault", fault);
            }
        }
    }
}
