//! An administrator who replaces the tokens of users, edits and removes these at any node, and keeps trying all tokens.

use std::collections::BTreeMap;

use millpond_client::{http::HttpError, node::HttpClient};
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_gateway::auth::hash_token;
use rand::RngExt;
use serde_json::json;

use super::{Floor, NodeAddresses, rollout, true_time};
use crate::{scenario::OperatorSpec, witness::TriedToken};

const TIMEOUT: Span = Span::from_secs(2);
const USERS: usize = 2;
/// So many of a user's newest tokens are tried before each change.
const RECENT: usize = 6;

#[derive(Clone)]
pub(super) struct Node {
    name: String,
    url: String,
    administrator: HttpClient,
}

pub(super) fn nodes(env: &Env, spec: &OperatorSpec, addresses: &BTreeMap<String, NodeAddresses>) -> Vec<Node> {
    let node = |name: &String| {
        let of = addresses.get(name)?;
        let url = format!("http://{}:{}", of.host, of.http);
        Some(Node { name: name.clone(), url, administrator: rollout::client(env, of)? })
    };
    spec.nodes.iter().filter_map(node).collect()
}

pub(super) async fn run(env: Env, floor: Floor, spec: OperatorSpec, nodes: Vec<Node>) {
    let mut rng = env.rng(&format!("keeper/{}", spec.name));
    let mut tokens: [Vec<String>; USERS] = Default::default();
    for number in 0.. {
        env.sleep(spec.every.draw(&mut rng)).await;
        if floor.is_quiet() || nodes.is_empty() {
            break;
        }
        let node = &nodes[rng.random_range(0..nodes.len())];
        let user = rng.random_range(0..USERS);
        let mut in_force = None;
        for token in tokens[user].iter().rev().take(RECENT) {
            match node.accepts(&env, &floor, token, false).await {
                Some(true) => in_force = Some(token.clone()),
                Some(false) => {}
                None => break,
            }
        }
        let mut entry = json!({ "role": "viewer", "token_hash": "(secret)", "subscribe": [format!("topic-{number}")] });
        let method = match rng.random_range(0..6) {
            0 if in_force.is_some() => "DELETE",
            1..=3 if in_force.is_some() => {
                in_force = None;
                "PUT"
            }
            _ => {
                let token = format!("token-{number}-of-{}", spec.name);
                entry["token_hash"] = json!(hash_token(&token));
                tokens[user].push(token);
                "PUT"
            }
        };
        let path = format!("/v1/site/config/users/{}-{user}", spec.name);
        let body = (method == "PUT").then_some(entry.to_string().into());
        let response = env.timeout(TIMEOUT, node.administrator.ask(method, &path, body)).await;
        if let (Ok(Ok(_)), Some(token)) = (response, in_force) {
            floor.with_witness(|witness| witness.withdrawn.insert(token, (node.name.clone(), true_time(&env))));
        }
    }
    for node in nodes {
        env.spawn(look(env.clone(), floor.clone(), node, tokens.concat()));
    }
}

async fn look(env: Env, floor: Floor, node: Node, tokens: Vec<String>) {
    floor.until_last_look(&env).await;
    for token in &tokens {
        node.accepts(&env, &floor, token, true).await;
    }
}

impl Node {
    /// `None` when it does not say.
    async fn accepts(&self, env: &Env, floor: &Floor, token: &str, is_last: bool) -> Option<bool> {
        let client = HttpClient::new(env.clone(), &self.url, Some(token)).ok()?;
        let began = true_time(env);
        let is_accepted = match env.timeout(TIMEOUT, client.get("/v1/session")).await.ok()? {
            Ok(_) => true,
            Err(HttpError::Refused { status, .. }) if status == 401 => false,
            Err(_) => return None,
        };
        let tried = TriedToken { token: token.to_owned(), node: self.name.clone(), began, is_accepted, is_last };
        floor.with_witness(|witness| witness.tries.push(tried));
        Some(is_accepted)
    }
}
