//! MQTT clients of all nodes, with their sessions.

use millpond_api::broker::{Client, Disconnected};
use millpond_core::losses::LossKind;
use millpond_gateway::{auth::Login, broker::SessionState, refused::RefusedClient};
use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::losses;
use crate::{
    Access::{Admin, Operator},
    Call, Code, JsonBody, LIMIT, Problem, Route, Server, endpoint, endpoint_with_body, limit, param, peers,
};

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Clients {
    pub clients: Vec<Client>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// The latest first.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct RefusedClients {
    pub clients: Vec<RefusedClient>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

fn client_of(node: &str, state: SessionState) -> Client {
    Client {
        node: node.to_owned(),
        client: state.client.id().to_string(),
        user: Login::name_in(&state.login).to_owned(),
        connected: state.peer.is_some(),
        address: state.peer,
        keep_alive_s: u16::try_from(state.keep_alive.as_millis() / 1000).unwrap_or(u16::MAX),
        subscriptions: state.filters.iter().map(|filter| Box::from(&**filter)).collect(),
        waiting_messages: state.waiting.0,
        waiting_bytes: state.waiting.1,
        dropped_messages: state.dropped,
        expires_in_s: state.expires_in.map(|span| span.as_millis() / 1000),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ClientsOf {
    after: Option<String>,
    limit: Option<usize>,
}

/// Which connections end. At least one of `client` and `user` must be given.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Disconnect {
    /// The MQTT client identifier.
    client: Option<String>,
    /// The name of a login. Without `client`, its HTTP streams end too.
    user: Option<String>,
    /// Also deletes their sessions, with subscriptions, waiting messages and wills. Default: false.
    #[serde(default)]
    end_sessions: bool,
}

async fn list(call: Call) -> Result<Clients, Problem> {
    let ClientsOf { after, limit: lines } = call.params()?;
    let (after, limit) = (after.unwrap_or_default(), limit(lines));
    let mut clients = here(call.server(), &after, limit);
    let answers = call.server().ask_peers(peers::CLIENTS, &peers::ClientsPage { after, limit }).await?;
    let warnings = answers.warnings("clients");
    clients.extend(answers.given.into_iter().flat_map(|(_, clients)| clients));
    clients.sort_by(|a, b| (&a.client, &a.node).cmp(&(&b.client, &b.node)));
    clients.truncate(limit);
    // The node of the publisher drops a message, not that of the session.
    let losses = losses::of_site(call.server()).await?.losses;
    for client in &mut clients {
        let own = losses.iter().filter(|loss| loss.what == LossKind::Messages && loss.whose == client.client);
        client.dropped_messages = client.dropped_messages.max(own.map(|loss| loss.count).sum());
    }
    Ok(Clients { clients, warnings })
}

pub(crate) fn here(server: &Server, after: &str, limit: usize) -> Vec<Client> {
    let me = server.node.peers.me();
    let sessions = server.broker.sessions(after, limit);
    sessions.into_iter().map(|session| client_of(&me.name, session)).collect()
}

async fn list_refused(call: Call) -> Result<RefusedClients, Problem> {
    let answers = call.server().ask_peers(peers::REFUSED_CLIENTS, &()).await?;
    let warnings = answers.warnings("refused clients");
    let mut clients = refused_here(call.server());
    clients.extend(answers.given.into_iter().flat_map(|(_, clients)| clients));
    clients.sort_by_key(|client| std::cmp::Reverse(client.last));
    Ok(RefusedClients { clients, warnings })
}

pub(crate) fn refused_here(server: &Server) -> Vec<RefusedClient> {
    server.broker.refused.list(&server.auth, server.env.wall())
}

async fn disconnect(call: Call, JsonBody(wanted): JsonBody<Disconnect>) -> Result<Disconnected, Problem> {
    if wanted.client.is_none() && wanted.user.is_none() {
        return Err(Problem::new(Code::BadRequestBody).because("the request needs `client` or `user`"));
    }
    let mut all = disconnect_here(call.server(), &wanted);
    let answers = call.server().ask_peers(peers::DISCONNECT, &wanted).await?;
    for (_, there) in &answers.given {
        (all.connections, all.sessions) = (all.connections + there.connections, all.sessions + there.sessions);
    }
    if all.connections == 0 && all.sessions == 0 {
        let nodes = if answers.missing.is_empty() { "the site" } else { "a node that responds" };
        let problem = Problem::new(Code::NotFound).because(format!("no such client is connected to {nodes}"));
        return Err(problem.with("hint", "`millpond clients` lists the clients"));
    }
    Ok(Disconnected { warnings: answers.warnings("clients"), ..all })
}

pub(crate) fn disconnect_here(server: &Server, wanted: &Disconnect) -> Disconnected {
    let (client, user) = (wanted.client.as_deref(), wanted.user.as_deref());
    let is_selected = |id: &str, login: &str| {
        wanted.end_sessions
            && client.is_none_or(|client| id == client)
            && user.is_none_or(|user| Login::name_in(login) == user)
    };
    let mut connections = 0;
    let sessions = server.broker.end_sessions(is_selected, || connections = server.auth.disconnect(user, client));
    Disconnected { connections, sessions, warnings: Warnings::default() }
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint_with_body(
            "post",
            "/v1/clients/disconnect",
            Admin,
            "Ends the connections of an MQTT client or of a login, at every node. They can reconnect.",
            disconnect,
        )
        .object("clients/{client}"),
        endpoint(
            "get",
            "/v1/clients/refused",
            Operator,
            "Lists the MQTT clients that a node has refused in the last hour, with the reason and the `publish` list that would permit them.",
            list_refused,
        ),
        endpoint(
            "get",
            "/v1/clients",
            Operator,
            "Lists the MQTT clients of all nodes, by identifier, with their subscriptions and waiting messages.",
            list,
        )
        .params(const { &[param("after", "Only identifiers after this one."), LIMIT] }),
    ]
}
