//! Tries the [recent messages](millpond_gateway::samples) of all nodes with the entries of a change set.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::{
    calls::Call,
    configuration::{Consequence, Subject},
    peers::PeerApi,
};
use millpond_core::{
    admission::{Admitted, Gate},
    definitions::DefinitionKind,
    plant::Plant,
    schema::SchemaSpec,
};
use millpond_gateway::{mqtt::Topics, samples::Sample};
use millpond_payload::{Conventions, Delivery, PayloadDecoder, formats::Formats};
use millpond_query::{ApiError, warnings::Warnings};

use super::{
    Configuration,
    change::Site,
    consequences::listed,
    merged::Merged,
    read::{DEVICE_TYPES, Key, Read},
};
use crate::config::{
    Config,
    entries::{FORMATS, TOPICS},
};

/// The new texts of entries. `None` removes one.
pub type Texts = Vec<(Key, Option<String>)>;

/// Returns the topics whose messages would no longer be stored, each with the reason.
pub(crate) const MISFITS: Call<Texts, Vec<(String, String)>> = Call::json("question/messages that would not fit");

/// Only edits of these kinds change how a message is read.
const KINDS: [&str; 4] = [TOPICS, FORMATS, DEVICE_TYPES, "schemas"];

/// What decides about a message.
struct Reading {
    topics: Topics,
    conventions: Conventions,
    gate: Option<Gate>,
}

impl Configuration {
    pub(super) async fn misfits(&self, texts: Texts) -> Result<(Vec<Consequence>, Warnings), ApiError> {
        if texts.iter().all(|((kind, _), _)| !KINDS.contains(&kind.as_str())) {
            return Ok(Default::default());
        }
        let answers = (&*self.mesh as &dyn PeerApi).ask(MISFITS, &texts).await?;
        let warnings = answers.warnings("the recent messages");
        let mut by_reason = BTreeMap::<String, Vec<String>>::new();
        let of_peers = answers.given.into_iter().flat_map(|(_, misfits)| misfits);
        for (topic, why) in BTreeMap::from_iter(self.misfits_here(texts).await?.into_iter().chain(of_peers)) {
            by_reason.entry(why).or_default().push(topic);
        }
        let consequence = |(why, topics): (String, Vec<String>)| Consequence {
            about: Subject::Messages,
            message: format!("the recent messages on {} would not be stored: {why}", listed(&topics)),
            is_question: true,
        };
        Ok((by_reason.into_iter().map(consequence).collect(), warnings))
    }

    pub(super) async fn misfits_here(&self, texts: Texts) -> Result<Vec<(String, String)>, ApiError> {
        let samples = self.broker.samples.recent(self.plane.env.wall());
        if samples.is_empty() {
            return Ok(Vec::new());
        }
        let before = self.site().await?;
        let mut after = before.clone();
        for (key, text) in texts {
            after.remove(&key);
            after.extend(text.and_then(|text| Read::of_text(key.clone(), &text)).map(|entry| (key, Arc::new(entry))));
        }
        let (file, applied) = {
            let state = self.state.lock().await;
            (state.file.clone(), state.merged.clone())
        };
        let running = self.plane.settings.conventions().formats().clone();
        let tried = self.plane.env.unblock(move || {
            let [mut before, mut after] = [before, after].map(|site| Reading::new(&file, &site, &applied, &running));
            let misfit = |sample: Sample| {
                before.problem(&sample).is_none().then_some(())?;
                Some((sample.topic.clone(), after.problem(&sample)?))
            };
            samples.into_iter().filter_map(misfit).collect()
        });
        tried.await.ok_or(ApiError::Unavailable)
    }
}

impl Reading {
    /// `running` has the schemas that registries have given.
    fn new(file: &Config, site: &Site, applied: &Merged, running: &Formats) -> Reading {
        let config = Merged::for_node(file, site, Some(applied)).config;
        let mut schemas = file.schemas.clone();
        for entry in site.values().filter(|entry| entry.kind() == DefinitionKind::Schemas.name()) {
            schemas.retain(|schema| schema.name != entry.name());
            schemas.extend(serde_json::from_value::<SchemaSpec>(entry.entry().named_value()));
        }
        let formats = config.formats.iter().filter_map(|format| {
            let read = format.uploaded().map_or_else(|| running.get(&format.name).cloned(), Result::ok);
            Some((format.name.clone(), read?))
        });
        let plant = Plant::with_types(config.whole_plant(), None, &config.device_types, &schemas);
        Reading {
            topics: Topics::new(&config.mqtt.topics),
            gate: Gate::new(config.ingest.clone(), plant.device_types().to_vec(), schemas).ok(),
            conventions: Conventions::of_plant(&config.ingest, Arc::new(plant))
                .with_formats(Arc::new(formats.collect())),
        }
    }

    fn problem(&mut self, Sample { topic, login, client, payload, received }: &Sample) -> Option<String> {
        let Some(address) = self.topics.address_of_events(topic, login, client) else {
            return Some("no entry has their topic".to_owned());
        };
        let mut decoder = PayloadDecoder::new();
        let decoded = decoder.decode(&address.applied_to(Delivery::new(&self.conventions, *received)), payload);
        if let Some(rejected) = decoded.rejected.into_iter().next() {
            return Some(rejected.error.detail);
        }
        let gate = self.gate.as_mut()?;
        let is_rejected = decoder.finish().into_iter().any(|mut inbound| {
            let mut admitted = Admitted::default();
            gate.admit(*received, &mut inbound.batch, &mut admitted);
            admitted.rejected > 0
        });
        is_rejected.then(|| "they do not fit the type or the schema of their device".to_owned())
    }
}
