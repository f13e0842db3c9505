//! What a run does not simulate of the configurations of its nodes, and what its checkers cannot judge.

use millpond_node::config::{Config, entries};

use crate::{checks, rehearsal::Plan};

/// The kinds of entries that need another system or a file.
const OUTSIDE: [&str; 4] = ["sources", "sinks", "receivers", "models"];

/// Whether an address is that of one of the scenario's receivers.
fn is_simulated(url: &str, receivers: &[String]) -> bool {
    receivers.iter().any(|host| url.starts_with(&format!("http://{host}/")))
}

/// Keeps the HTTP sources and the sinks whose address is that of a receiver. The simulation has no other systems.
pub fn with_simulated_connectors(mut config: Config, receivers: &[String]) -> Config {
    let polled = std::mem::take(&mut config.sources).http;
    config.sources.http = polled.into_iter().filter(|source| is_simulated(&source.url, receivers)).collect();
    config.sinks.retain(|sink| is_simulated(&sink.target, receivers));
    (config.cloud.sinks, config.cloud.iceberg) = Default::default();
    config
}

/// One sentence for each, without repetitions.
pub fn of(plan: &Plan) -> Vec<String> {
    let mut all = Vec::new();
    for (node, config) in plan.scenario.nodes.iter().zip(&plan.configs) {
        let tree = serde_json::to_value(&node.config).expect("TOML is JSON");
        for entries::Entry { kind, name, value } in entries::of_tree(&tree) {
            let address = value["url"].as_str().or(value["target"].as_str()).unwrap_or_default();
            let runs = is_simulated(address, &plan.scenario.receivers) && value["kind"] != "prometheus";
            if OUTSIDE.contains(&&*kind) && !runs {
                all.push(format!("{kind}/{name} is not simulated"));
            }
        }
        let sections = ["/cloud/sinks", "/cloud/iceberg", "/auth/jwt", "/backup/target", "/traces", "/site/address"];
        let configured = sections.into_iter().filter(|section| tree.pointer(section).is_some());
        all.extend(configured.map(|section| format!("`{}` is not simulated", section[1..].replace('/', "."))));
        all.extend(checks::unjudged(config, &plan.scenario));
    }
    all.sort_unstable();
    all.dedup();
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::plan;

    #[test]
    fn entries_that_need_another_system_are_named() {
        let text = r#"
            name = "line"
            about = ""
            duration = "1s"
            receivers = ["erp.example"]
            [[node]]
            name = "north"
            config.sinks = [
                { name = "erp", kind = "webhook", target = "http://erp.example/in", classes = ["raw"] },
                { name = "bus", kind = "kafka", target = "kafka://bus:9092" },
            ]
            config.sources.modbus = [{ name = "meter", url = "modbus://10.0.0.9", registers = [{ name = "kw", address = 1 }] }]
            config.backup.target = "/mnt/backup"
        "#;
        let named = ["`backup.target`", "sinks/bus", "sources/meter"].map(|what| format!("{what} is not simulated"));
        assert_eq!(of(&plan(text)), named);
    }
}
