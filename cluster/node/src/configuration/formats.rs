//! Gives the decoders their formats, and fetches the schemas of registries for them.
//!
//! A fetched schema becomes an entry of the site that no user sees. So each node can read its messages while the registry is
//! down, also after a restart.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::DataPlaneHandle;
use millpond_cluster::mesh::MeshApi;
use millpond_connectors::{SchemaRegistry, formats::FormatSettings};
use millpond_core::{
    ids::device_hash,
    time::{Mono, Span},
};
use millpond_env::Env;
use millpond_mesh::{mesh::DefinitionEdits, shared::Entries};
use millpond_payload::formats::{Failure, Format, Registry, Request, Schema, SchemaFiles};
use millpond_query::ApiError;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::config::{Config, entries::FORMATS};

/// The kind of these entries. Their names are `FORMAT/HASH OF THE ADDRESS/ID`.
const KEPT: &str = "registered_schemas";
/// Of one format. Any device can name the schemas of a registry, which must not fill the site's configuration.
const KEPT_BYTES_MAX: usize = 1 << 20;
const SCHEMAS_MAX: usize = 1000;
const RETRY: Span = Span::from_secs(5);
/// New schemas wait for them.
const RETRIES_MAX: usize = 4;

pub struct Formats {
    plane: DataPlaneHandle,
    mesh: Arc<MeshApi>,
    stop: CancellationToken,
    /// By name.
    running: Mutex<BTreeMap<String, Running>>,
}

struct Running {
    settings: FormatSettings,
    format: Format,
    fetching: Option<(Arc<Registry>, DropGuard)>,
}

impl Formats {
    pub fn new(plane: &DataPlaneHandle, mesh: Arc<MeshApi>, stop: CancellationToken) -> Formats {
        Formats { plane: plane.clone(), mesh, stop, running: Mutex::default() }
    }

    /// The formats must have no problems.
    pub fn configure(&self, formats: &[FormatSettings], entries: &Entries) {
        let mut running = self.running.lock();
        let before = running.len();
        running.retain(|_, one| formats.contains(&one.settings));
        let is_changed = running.len() != before || running.len() != formats.len();
        for settings in formats {
            if !running.contains_key(&settings.name)
                && let Some(started) = self.start(settings)
            {
                running.insert(settings.name.clone(), started);
            }
        }
        for one in running.values() {
            one.add_kept(entries);
        }
        if is_changed {
            self.plane
                .settings
                .set_formats(running.iter().map(|(name, one)| (name.clone(), one.format.clone())).collect());
        }
    }

    /// For health.
    pub fn outages(&self) -> Vec<String> {
        let outage = |(name, one): (&String, &Running)| {
            let why = one.fetching.as_ref()?.0.outage()?;
            Some(format!("messages of the format {name} cannot be read, because its schema registry fails: {why}"))
        };
        self.running.lock().iter().filter_map(outage).collect()
    }

    fn start(&self, settings: &FormatSettings) -> Option<Running> {
        let Some(server) = settings.schema_registry.clone() else {
            return Some(Running { settings: settings.clone(), format: settings.uploaded()?.ok()?, fetching: None });
        };
        let (registry, requests) = Registry::new();
        let fetcher = Fetcher {
            env: self.plane.env.clone(),
            mesh: self.mesh.clone(),
            prefix: prefix_of(&settings.name, &server),
            server,
            registry: registry.clone(),
            last_outage: None,
        };
        let stop = self.stop.child_token();
        let fetching = stop.clone().run_until_cancelled_owned(fetcher.run(requests));
        self.plane.env.spawn(async { _ = fetching.await });
        let format = Format::registered(registry.clone()).ignoring_unknown_fields(settings.ignore_unknown_fields);
        Some(Running { settings: settings.clone(), format, fetching: Some((registry, stop.drop_guard())) })
    }
}

impl Running {
    fn add_kept(&self, entries: &Entries) {
        let Some(((registry, _), server)) = self.fetching.as_ref().zip(self.settings.schema_registry.as_ref()) else {
            return;
        };
        for (id, text) in kept(entries, &prefix_of(&self.settings.name, server)) {
            let Some(id) = id.parse().ok().filter(|id| !registry.has(*id)) else { continue };
            let files = serde_json::from_str(text).map_err(|error| error.to_string());
            match files.and_then(|files| Schema::parse(&files)) {
                Ok(schema) => registry.add(id, schema),
                Err(why) => tracing::warn!(id, why, "a kept schema cannot be read; its registry will be asked again"),
            }
        }
    }
}

fn prefix_of(format: &str, server: &SchemaRegistry) -> String {
    format!("{format}/{:x}/", device_hash(server.url.trim_end_matches('/')))
}

/// The kept schemas whose names begin with `prefix`: the rest of each name, and its text.
fn kept<'e>(entries: &'e Entries, prefix: &str) -> Vec<(&'e str, &'e str)> {
    let from = entries.range((KEPT.to_owned(), prefix.to_owned())..);
    let matching =
        from.map_while(|((kind, name), text)| Some((name.strip_prefix(prefix).filter(|_| kind == KEPT)?, text)));
    matching.filter_map(|(rest, text)| Some((rest, text.as_deref()?))).collect()
}

/// The edits that remove the kept schemas of the formats that `edits` remove.
pub fn unused_schemas(entries: &Entries, edits: &Entries) -> Entries {
    let mut unused = Entries::new();
    for ((_, format), _) in edits.iter().filter(|((kind, _), text)| kind == FORMATS && text.is_none()) {
        for (rest, _) in kept(entries, &format!("{format}/")) {
            unused.insert((KEPT.to_owned(), format!("{format}/{rest}")), None);
        }
    }
    unused
}

/// What a change of the site's entries breaks: the messages of an earlier schema, or the format of a device type.
pub fn problems_after(before: &Config, after: &Config) -> Vec<String> {
    let mut problems = Vec::new();
    for format in &after.formats {
        let earlier = before.formats.iter().find(|earlier| earlier.name == format.name && *earlier != format);
        let breaks = earlier.map(|earlier| format.breaks(earlier)).unwrap_or_default();
        if !breaks.is_empty() {
            problems.push(format!(
                "MP0310: formats {}, schema: {} (hint: or add this version as a format with another name)",
                format.name,
                breaks.join(", and ")
            ));
        }
    }
    let of_types = |config: &Config| {
        let problems = config.device_types.iter().filter_map(|spec| {
            let problem = config.problem_of_format("device_types[0]", spec.format.as_deref()?)?;
            Some(problem.of_entry("device_types", &spec.name))
        });
        Vec::from_iter(problems)
    };
    let known = of_types(before);
    problems.extend(of_types(after).into_iter().filter(|problem| !known.contains(problem)));
    problems
}

struct Fetcher {
    env: Env,
    mesh: Arc<MeshApi>,
    server: SchemaRegistry,
    /// Of the names of its kept schemas.
    prefix: String,
    registry: Arc<Registry>,
    last_outage: Option<(Mono, Failure)>,
}

impl Fetcher {
    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<Request>) {
        loop {
            match self.env.timeout(RETRY, requests.recv()).await {
                Ok(Some(request)) => self.answer(request.id).await,
                Ok(None) => return,
                Err(_) => {
                    for id in self.registry.take_retries().into_iter().take(RETRIES_MAX) {
                        self.fetch(id).await;
                    }
                }
            }
        }
    }

    /// During an outage, many new identifiers do not each wait for a timeout.
    async fn answer(&mut self, id: u32) {
        if !self.registry.is_unasked(id) {
            return;
        }
        match self.last_outage.as_ref().filter(|(at, _)| self.env.now().since(*at) < RETRY) {
            Some((_, failure)) => self.registry.fail(id, failure.clone()),
            None => self.fetch(id).await,
        }
    }

    async fn fetch(&mut self, id: u32) {
        self.last_outage = None;
        match self.schema(id).await {
            Ok((files, schema)) => {
                if let Err(error) = self.keep(id, &files).await {
                    tracing::warn!(id, %error, "a schema is not kept, so a restart will need its registry");
                }
                self.registry.add(id, schema);
            }
            Err(failure) => {
                if self.registry.is_unasked(id) {
                    tracing::warn!(id, why = failure.why, "a schema cannot be fetched from its registry");
                }
                if failure.is_outage {
                    self.last_outage = Some((self.env.now(), failure.clone()));
                }
                self.registry.fail(id, failure);
            }
        }
    }

    async fn schema(&self, id: u32) -> Result<(SchemaFiles, Schema), Failure> {
        let refusal = |why: String| Failure { why, is_outage: false };
        if self.registry.schemas() >= SCHEMAS_MAX {
            return Err(refusal(format!("the format has {SCHEMAS_MAX} schemas already")));
        }
        let files = self.server.fetch(&self.env, id).await?;
        let schema = Schema::parse(&files).map_err(refusal)?;
        Ok((files, schema))
    }

    async fn keep(&self, id: u32, files: &SchemaFiles) -> Result<(), ApiError> {
        let text = serde_json::json!(files).to_string();
        let bytes: usize = kept(&self.mesh.entries(), &self.prefix).iter().map(|(_, text)| text.len()).sum();
        if bytes + text.len() > KEPT_BYTES_MAX {
            return Err(ApiError::Invalid(format!("the schemas of its format exceed {KEPT_BYTES_MAX} bytes")));
        }
        let edit = Entries::from([((KEPT.to_owned(), format!("{}{id}", self.prefix)), Some(text))]);
        self.mesh.check_size(edit.clone(), DefinitionEdits::new()).await?;
        self.mesh.share(edit, DefinitionEdits::new()).await
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn config(fields: &str, format_of_type: &str) -> Config {
        let schema = format!("syntax = 'proto3'; message Reading {{ {fields} }}");
        let types = json!([{"name": "press", "format": format_of_type}]);
        Config::from_json(json!({"formats": [{"name": "press", "schema": schema}], "device_types": types})).unwrap()
    }

    #[test]
    fn a_change_must_keep_the_messages_of_earlier_senders_and_the_formats_of_types() {
        let before = config("double oil = 1;", "press");
        assert_eq!(problems_after(&before, &config("double oil = 1; optional int32 parts = 2;", "press")), [""; 0]);
        let [problem] = &problems_after(&before, &config("double oel = 1;", "press"))[..] else { panic!("one") };
        assert!(problem.starts_with("MP0310: formats press, schema: `Reading.oil` is renamed"), "{problem}");
        let [problem] = &problems_after(&before, &config("double oil = 1;", "pres"))[..] else { panic!("one") };
        assert!(problem.contains("there is no format `pres`"), "{problem}");
    }

    #[test]
    fn a_removed_format_takes_only_its_own_schemas_along() {
        let entry =
            |kind: &str, name: &str, text: Option<&str>| ((kind.to_owned(), name.to_owned()), text.map(Into::into));
        let entries = Entries::from([entry(KEPT, "a/f1/7", Some("{}")), entry(KEPT, "ab/f1/7", Some("{}"))]);
        let edits = Entries::from([entry(FORMATS, "a", None), entry(FORMATS, "ab", Some("{}"))]);
        assert_eq!(unused_schemas(&entries, &edits), Entries::from([entry(KEPT, "a/f1/7", None)]));
    }
}
