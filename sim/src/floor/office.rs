//! A head office: it sets desired states, registry entries and rules of a site at the nodes of its cloud. People at the site
//! overrule some of that.

use bytes::Bytes;
use millpond_client::{http::HttpError, node::HttpClient};
use millpond_core::time::Span;
use millpond_env::{Env, StdRng};
use rand::RngExt;
use serde_json::{Value as Json, json};

use super::{
    Floor, LAST_LOOK_POLL,
    operator::{Clients, rule},
};
use crate::{
    scenario::OperatorSpec,
    witness::{self, OfficeLook},
};

const TIMEOUT: Span = Span::from_secs(5);

#[derive(Clone)]
pub(super) struct Office {
    pub env: Env,
    pub floor: Floor,
    pub spec: OperatorSpec,
    pub site: String,
}

/// What the operator does in one step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Act {
    /// A set point that no one changes again.
    SetForGood,
    Desire,
    Register,
    RollOut,
    Overrule,
}

impl Office {
    pub async fn run(self, clients: Clients) {
        use Act::*;
        let Office { env, floor, spec, .. } = &self;
        if clients.clouds.is_empty() {
            return;
        }
        let names = |of: &[(String, HttpClient)]| of.iter().map(|(name, _)| name.clone()).collect();
        self.note(|office| {
            office.site.clone_from(&self.site);
            office.site_nodes = names(&clients.nodes);
            office.cloud_nodes = names(&clients.clouds);
        });
        let mut rng = env.rng(&format!("office/{}", spec.name));
        let mut other_rollouts = spec.other_rollouts.unwrap_or(0);
        let mut step = 0;
        loop {
            env.sleep(spec.every.draw(&mut rng)).await;
            if floor.is_quiet() {
                break;
            }
            step += 1;
            let act = [SetForGood, Desire, Desire, Register, RollOut, Overrule][rng.random_range(0..6)];
            if self.act(act, step, &clients, &mut rng).await && act == RollOut && other_rollouts > 0 {
                self.roll_out_elsewhere(std::mem::take(&mut other_rollouts), &clients.clouds[0].1).await;
            }
        }
        while !floor.is_site_away() && !floor.knows_the_end() {
            env.sleep(LAST_LOOK_POLL).await;
        }
        if floor.is_site_away() {
            for (act, step) in [SetForGood, Desire, Register, RollOut].into_iter().zip(step + 1..) {
                self.act(act, step, &clients, &mut rng).await;
            }
        }
        floor.until_last_look(env).await;
        for (all, is_cloud) in [(clients.clouds, true), (clients.nodes, false)] {
            for (node, client) in all {
                env.spawn(self.clone().look(node, client, is_cloud));
            }
        }
    }

    /// Returns whether a node has accepted it.
    async fn act(&self, act: Act, step: usize, clients: &Clients, rng: &mut StdRng) -> bool {
        let device = self.device(rng.random_range(0..self.spec.devices));
        let key = format!("key-{}", rng.random_range(0..self.spec.keys));
        let value =
            [json!(step), json!(step), json!(null), json!({ key.clone(): step })][rng.random_range(0..4)].clone();
        let lasting = format!("lasting-{step}");
        let desired = format!("/v1/devices/{device}/twin/desired");
        let at_site = |path: &str| format!("{path}?site={}", self.site);
        let (method, path, body) = match act {
            Act::SetForGood => ("PATCH", at_site(&desired), json!({ lasting.clone(): true })),
            Act::Desire => ("PATCH", at_site(&desired), json!({ key: value })),
            Act::Register => ("PUT", at_site(&format!("/v1/devices/{device}")), json!({ "label": step.to_string() })),
            Act::RollOut => ("PUT", "/v1/cloud/heads".to_owned(), self.rollout(&self.site, step)),
            Act::Overrule => ("PATCH", desired, json!({ key: value })),
        };
        let nodes = if act == Act::Overrule { &clients.nodes } else { &clients.clouds };
        let (_, client) = &nodes[rng.random_range(0..nodes.len())];
        let asked = client.ask(method, &path, Some(Bytes::from(body.to_string())));
        let answer = self.env.timeout(TIMEOUT, asked).await;
        let Ok(Ok(answer)) = answer else { return false };
        self.note(|office| match act {
            Act::SetForGood => office.lasting.push((device, lasting)),
            Act::RollOut => office.last_head = answer["head"].as_str().map(str::to_owned),
            Act::Desire | Act::Register | Act::Overrule => {}
        });
        true
    }

    async fn roll_out_elsewhere(&self, count: u32, cloud: &HttpClient) {
        for number in (0..count).take_while(|_| !self.floor.is_quiet()) {
            let body = self.rollout(&format!("depot-{number}"), 0).to_string();
            let _ = self.env.timeout(TIMEOUT, cloud.ask("PUT", "/v1/cloud/heads", Some(body.into()))).await;
        }
    }

    fn rollout(&self, site: &str, step: usize) -> Json {
        let text = json!({ "kind": "rules", "name": format!("{}-{step}", self.spec.name), "text": rule(step) });
        json!({ "sites": [site], "texts": [text], "watch": "1s" })
    }

    async fn look(self, node: String, client: HttpClient, is_cloud: bool) {
        let look = if is_cloud { self.shown(&client).await } else { self.present(&client).await };
        if !self.floor.is_closed() {
            self.note(|office| office.looks.insert(node, look.map_err(|error| error.to_string())));
        }
    }

    async fn shown(&self, cloud: &HttpClient) -> Result<OfficeLook, HttpError> {
        let mut look = OfficeLook::default();
        for device in (0..self.spec.devices).map(|number| self.device(number)) {
            let wanted = cloud.get(&format!("/v1/cloud/sites/{}/devices/{device}", self.site)).await?;
            look.desired.insert(device.clone(), wanted["desired"].clone());
            look.registry.insert(device, wanted["registry"].clone());
        }
        let is_for_site = |of: &&Json| of["sites"] == json!([self.site]);
        let sets = cloud.get("/v1/cloud/heads").await?;
        if let Some(set) = items(&sets["heads"]).find(is_for_site) {
            look.rules = self.rules_in(set);
        }
        let rollouts = cloud.get("/v1/cloud/rollouts").await?;
        let heads = items(&rollouts["rollouts"]).filter(is_for_site).filter_map(|rollout| rollout["head"].as_str());
        look.heads = heads.map(str::to_owned).collect();
        Ok(look)
    }

    async fn present(&self, node: &HttpClient) -> Result<OfficeLook, HttpError> {
        let or_null = |found: Result<Json, HttpError>| match found {
            Err(HttpError::Refused { status, .. }) if status.as_u16() == 404 => Ok(Json::Null),
            found => found,
        };
        let mut look = OfficeLook::default();
        for device in (0..self.spec.devices).map(|number| self.device(number)) {
            let twin = or_null(node.get(&format!("/v1/devices/{device}/twin")).await)?;
            let known = or_null(node.get(&format!("/v1/devices/{device}")).await)?;
            look.desired.insert(device.clone(), twin.get("desired").cloned().unwrap_or_else(|| json!({})));
            look.registry.insert(device, known["registry"].clone());
        }
        look.rules = self.rules_in(&node.get("/v1/site/texts/rules").await?);
        Ok(look)
    }

    fn rules_in(&self, set: &Json) -> std::collections::BTreeSet<String> {
        let prefix = format!("{}-", self.spec.name);
        let names = items(&set["texts"]).filter_map(|text| text["name"].as_str());
        names.filter(|name| name.starts_with(&prefix)).map(str::to_owned).collect()
    }

    fn device(&self, number: u32) -> String {
        format!("{}-device-{number}", self.spec.name)
    }

    fn note<T>(&self, change: impl FnOnce(&mut witness::Office) -> T) -> T {
        self.floor.with_witness(|witness| change(witness.offices.entry(self.spec.name.clone()).or_default()))
    }
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}
