//! Rules, windows, schemas and device types that users write on a running node without a site. They apply on top of the
//! configuration, and replace definitions of the same name.
//!
//! They are in [`FILE`] in the data directory. When the node joins a site, they stay in effect on this node, below the
//! site's definitions. A stored definition that no longer fits the configuration is left out and logged: it never keeps
//! the node from starting.

use std::collections::BTreeMap;

use async_trait::async_trait;
use millpond_actors::DataPlaneHandle;
use millpond_api::definitions::{
    Changed, Definition, DefinitionApi, DefinitionStatus, Definitions, NamedText, texts_of,
};
use millpond_core::{
    definitions::{DefinitionKind, DefinitionSet},
    problem::did_you_mean,
};
use millpond_env::{Encoding, Env, StateFile};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::config::Config;

/// Name of the file with the definitions, in the data directory.
pub const FILE: &str = "definitions.json";
/// Maximum number of definitions.
const DEFINITIONS_MAX: usize = 10_000;

type Texts = BTreeMap<(DefinitionKind, String), String>;

#[derive(Serialize, Deserialize)]
struct Stored {
    kind: String,
    name: String,
    text: String,
}

/// The definitions in a node's configuration.
pub fn configured(config: &Config) -> DefinitionSet {
    DefinitionSet {
        ingest: config.ingest.clone(),
        schemas: config.schemas.clone(),
        device_types: config.device_types.clone(),
        windows: config.windows.clone(),
        rules: config.rules.clone(),
    }
}

/// The definitions in the configuration and in the data directory.
pub async fn effective(env: &Env, config: &Config) -> DefinitionSet {
    combined(&configured(config), &read(env).await)
}

#[derive(Clone)]
struct Defined {
    /// Those in the configuration.
    configured: DefinitionSet,
    /// Those that users wrote on the node.
    texts: Texts,
}

/// The definitions of a node without a site.
pub struct LocalDefinitions {
    plane: DataPlaneHandle,
    defined: Mutex<Defined>,
}

impl LocalDefinitions {
    /// Applies the stored definitions to the data plane, which runs with those of the configuration.
    pub async fn open(plane: &DataPlaneHandle, config: &Config) -> LocalDefinitions {
        // Incompatible changes of schemas are not in effect.
        let configured = DefinitionSet { schemas: plane.settings.now().schemas.clone(), ..configured(config) };
        let defined = Defined { configured, texts: read(&plane.env).await };
        let (set, definitions) =
            (defined.combined(), LocalDefinitions { plane: plane.clone(), defined: Mutex::new(defined) });
        if let Err(error) = definitions.apply(set).await {
            tracing::error!(?error, file = FILE, "the definitions of this file are not in effect");
        }
        definitions
    }

    async fn apply(&self, set: DefinitionSet) -> Result<(), ApiError> {
        match self.plane.define(set).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(problems)) => Err(ApiError::Invalid(
                problems
                    .iter()
                    .map(|problem| format!("{}: {}", problem.place, problem.message))
                    .collect::<Vec<_>>()
                    .join("; "),
            )),
            Err(_) => Err(ApiError::Unavailable),
        }
    }

    /// Stores the definitions before they take effect: otherwise their alerts could outlast a power loss that they do
    /// not.
    async fn change(&self, defined: &mut Defined, wanted: Texts) -> Result<(), ApiError> {
        self.write(&wanted).await?;
        let applied = self.replace(defined, Defined { texts: wanted, ..defined.clone() }).await;
        if applied.is_err() {
            self.write(&defined.texts).await?;
        }
        applied
    }

    /// Applies the definitions of a changed configuration.
    pub(crate) async fn reload(&self, config: &Config) -> Result<(), ApiError> {
        let mut defined = self.defined.lock().await;
        let wanted = Defined { configured: configured(config), ..defined.clone() };
        self.replace(&mut defined, wanted).await
    }

    async fn replace(&self, defined: &mut Defined, wanted: Defined) -> Result<(), ApiError> {
        self.apply(wanted.combined()).await?;
        *defined = wanted;
        Ok(())
    }

    async fn write(&self, texts: &Texts) -> Result<(), ApiError> {
        let stored = |((kind, name), text): (&(DefinitionKind, String), &String)| Stored {
            kind: kind.name().to_owned(),
            name: name.clone(),
            text: text.clone(),
        };
        let saved = file(&self.plane.env).save(texts.iter().map(stored).collect()).await;
        saved.map_err(|error| ApiError::Failed(error.to_string()))
    }
}

#[async_trait]
impl DefinitionApi for LocalDefinitions {
    async fn definitions(&self, kind: &str) -> Result<Definitions, ApiError> {
        let (kind, defined) = (kind_of(kind)?, self.defined.lock().await);
        let texts = &defined.texts;
        let of_kind = texts.iter().filter(|((of, _), _)| *of == kind);
        let head = head(texts, kind);
        let heads = BTreeMap::from([(kind.name().to_owned(), head.clone())]);
        Ok(Definitions {
            kind: kind.name().to_owned(),
            head,
            texts: of_kind.map(|((_, name), text)| NamedText { name: name.clone(), text: text.clone() }).collect(),
            configured: texts_of(&defined.configured, kind),
            status: DefinitionStatus { applied: heads.clone(), newest: heads, problems: Vec::new() },
        })
    }

    async fn definition(&self, kind: &str, name: &str) -> Result<Definition, ApiError> {
        let (kind, defined) = (kind_of(kind)?, self.defined.lock().await);
        let texts = &defined.texts;
        let text = texts.get(&(kind, name.to_owned())).cloned().ok_or_else(|| unknown(texts, kind, name))?;
        Ok(Definition { kind: kind.name().to_owned(), name: name.to_owned(), text, head: head(texts, kind) })
    }

    async fn put_definition(&self, kind: &str, name: &str, text: &str) -> Result<Changed, ApiError> {
        let (kind, mut defined) = (kind_of(kind)?, self.defined.lock().await);
        let mut wanted = defined.texts.clone();
        wanted.remove(&(kind, name.to_owned()));
        let mut set = combined(&defined.configured, &wanted);
        set.add(kind, name, text).map_err(ApiError::Invalid)?;
        let problems = set.problems(kind, name);
        if !problems.is_empty() {
            return Err(ApiError::Invalid(problems.join("; ")));
        }
        wanted.insert((kind, name.to_owned()), text.to_owned());
        if wanted.len() > DEFINITIONS_MAX {
            return Err(ApiError::Invalid(format!("a node has at most {DEFINITIONS_MAX} definitions of its own")));
        }
        self.change(&mut defined, wanted).await?;
        Ok(Changed { kind: kind.name().to_owned(), name: name.to_owned(), head: head(&defined.texts, kind) })
    }

    async fn remove_definition(&self, kind: &str, name: &str) -> Result<Changed, ApiError> {
        let (kind, mut defined) = (kind_of(kind)?, self.defined.lock().await);
        let mut wanted = defined.texts.clone();
        if wanted.remove(&(kind, name.to_owned())).is_none() {
            if defined.configured.contains(kind, name) {
                let message =
                    format!("`{name}` is in the configuration file: remove it there, and run `millpond reload`");
                return Err(ApiError::Invalid(message));
            }
            return Err(unknown(&defined.texts, kind, name));
        }
        let mut set = defined.configured.clone();
        let named: Vec<_> = wanted.iter().map(|((kind, name), text)| (*kind, name.as_str(), text.as_str())).collect();
        let problems = std::mem::take(&mut set).together(&named);
        if !problems.is_empty() {
            return Err(ApiError::Invalid(format!("others need `{name}`: {}", problems.join("; "))));
        }
        self.change(&mut defined, wanted).await?;
        Ok(Changed { kind: kind.name().to_owned(), name: name.to_owned(), head: head(&defined.texts, kind) })
    }
}

fn kind_of(name: &str) -> Result<DefinitionKind, ApiError> {
    DefinitionKind::named(name).ok_or_else(|| {
        let kinds = DefinitionKind::ALL.map(DefinitionKind::name).join(", ");
        ApiError::NotFound(format!("there are no definitions of the kind `{name}`; the kinds are {kinds}"))
    })
}

fn unknown(texts: &Texts, kind: DefinitionKind, name: &str) -> ApiError {
    let names = texts.keys().filter(|(of, _)| *of == kind).map(|(_, name)| name.as_str());
    let meant = did_you_mean(name, names).map(|meant| format!(": {meant}")).unwrap_or_default();
    ApiError::NotFound(format!("{} has no definition `{name}`{meant}", kind.name()))
}

/// Identifies the definitions of a kind.
fn head(texts: &Texts, kind: DefinitionKind) -> String {
    let mut hasher = blake3::Hasher::new();
    for ((_, name), text) in texts.iter().filter(|((of, _), _)| *of == kind) {
        for part in [name, text] {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part.as_bytes());
        }
    }
    hasher.finalize().to_hex()[..16].to_owned()
}

impl Defined {
    fn combined(&self) -> DefinitionSet {
        combined(&self.configured, &self.texts)
    }
}

/// Adds the texts that fit.
fn combined(configured: &DefinitionSet, texts: &Texts) -> DefinitionSet {
    let mut set = configured.clone();
    for ((kind, name), text) in texts {
        let mut with = set.clone();
        let problems = match with.add(*kind, name, text) {
            Ok(()) => with.problems(*kind, name),
            Err(problem) => vec![problem],
        };
        if problems.is_empty() {
            set = with;
        } else {
            let (kind, problems) = (kind.name(), problems.join("; "));
            tracing::warn!(kind, name, problems, "a definition does not fit the configuration and is left out");
        }
    }
    set
}

fn file(env: &Env) -> StateFile<Vec<Stored>> {
    StateFile::new(env, FILE, Encoding::PrettyJson)
}

/// Empty when the file is damaged or cannot be read, which health reports.
async fn read(env: &Env) -> Texts {
    let known = |Stored { kind, name, text }| Some(((DefinitionKind::named(&kind)?, name), text));
    file(env).load().await.into_iter().flatten().flatten().filter_map(known).collect()
}

#[cfg(test)]
mod tests {

    use millpond_api::alerts::AlertQuery;
    use millpond_core::time::Span;
    use millpond_env::testing::Memory;

    use super::*;
    use crate::{
        Node,
        testing::{open, publish, until},
    };

    const HIGH: &str = "when = { type = \"threshold\", metric = \"v\", op = \">\", value = 30.0 }";

    async fn start(memory: &Memory, config: &Config) -> Node {
        open(memory, Config { rules: config.rules.clone(), ..crate::testing::config() }).await
    }

    fn config(rules: &str) -> Config {
        Config { rules: serde_json::from_str(rules).expect("rules"), ..Config::default() }
    }

    async fn alerts(node: &Node) -> Vec<(String, String)> {
        let asked = AlertQuery { limit: 10, ..AlertQuery::default() };
        let alerts = node.services.alerts.alerts(asked).await.expect("alerts");
        alerts.into_iter().map(|alert| (alert.rule, alert.key)).collect()
    }

    #[tokio::test]
    async fn a_rule_written_on_a_running_node_judges_new_events_and_survives_a_restart() {
        let memory = Memory::default();
        let node = start(&memory, &Config::default()).await;
        publish(&node, &["old"], 0..40).await;
        let definitions = node.services.definitions.clone();
        definitions.put_definition("rules", "high", HIGH).await.expect("a rule");
        publish(&node, &["a"], 25..35).await;
        until("the alert", async || !alerts(&node).await.is_empty()).await;
        assert_eq!(alerts(&node).await, [("high".to_owned(), "a".to_owned())]);
        node.close().await;

        let node = start(&memory, &Config::default()).await;
        let definitions = node.services.definitions.clone();
        assert_eq!(definitions.definition("rules", "high").await.expect("it is stored").text, HIGH);
        publish(&node, &["b"], 25..35).await;
        until("the second alert", async || alerts(&node).await.len() == 2).await;
        definitions.remove_definition("rules", "high").await.expect("it is removed");
        publish(&node, &["c"], 25..35).await;
        node.plane.env.sleep(Span::from_millis(1)).await;
        assert_eq!(alerts(&node).await.len(), 2);
        node.close().await;
    }

    #[tokio::test]
    async fn a_definition_is_refused_with_its_problems_and_changes_nothing() {
        let node = start(
            &Memory::default(),
            &config(r#"[{"name":"own","when":{"type":"threshold","metric":"v","op":">","value":1e9}}]"#),
        )
        .await;
        let definitions = node.services.definitions.clone();
        for (kind, name, text) in [
            ("rules", "high", "when = 5"),
            (
                "rules",
                "high",
                "when = { type = \"window\", window = \"none\", metric = \"v\", aggregate = \"max\", op = \">\", value = 1.0 }",
            ),
            ("windows", "ten", "kind = \"tumbling\""),
        ] {
            let refused = definitions.put_definition(kind, name, text).await;
            assert!(matches!(refused, Err(ApiError::Invalid(_))), "{text}: {refused:?}");
        }
        assert!(matches!(definitions.put_definition("rulse", "a", HIGH).await, Err(ApiError::NotFound(_))));
        assert!(matches!(definitions.remove_definition("rules", "own").await, Err(ApiError::Invalid(_))));
        let rules = definitions.definitions("rules").await.expect("rules");
        assert_eq!((rules.texts.len(), &*rules.configured[0].name), (0, "own"));
        let again = DefinitionSet::default().together(&[(DefinitionKind::Rules, "own", &rules.configured[0].text)]);
        assert_eq!(again, [""; 0], "its text can be written back");
        node.close().await;
    }

    #[tokio::test]
    async fn a_window_that_a_rule_needs_stays() {
        let node = start(&Memory::default(), &Config::default()).await;
        let definitions = node.services.definitions.clone();
        let rule = "when = { type = \"window\", window = \"ten\", metric = \"v\", aggregate = \"max\", op = \">\", value = 1.0 }";
        definitions.put_definition("windows", "ten", "kind = \"tumbling\"\nsize = \"10s\"").await.expect("a window");
        definitions.put_definition("rules", "hot", rule).await.expect("a rule");
        assert!(matches!(definitions.remove_definition("windows", "ten").await, Err(ApiError::Invalid(_))));
        definitions.remove_definition("rules", "hot").await.expect("first the rule");
        definitions.remove_definition("windows", "ten").await.expect("then the window");
        node.close().await;
    }

    #[tokio::test]
    async fn the_file_keeps_its_bytes() {
        let env = millpond_env::testing::blank_env();
        millpond_env::testing::assert_keeps_bytes(
            &super::file(&env),
            include_bytes!("../../../tests/golden/state/definitions.json"),
        );
    }
}
