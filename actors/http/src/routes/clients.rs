//! MQTT clients of the node, with their sessions.

use std::net::SocketAddr;

use millpond_gateway::{auth::Login, broker::SessionState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Access::{Admin, Operator},
    Call, Code, JsonBody, LIMIT, Problem, Route, endpoint, endpoint_with_body, limit, param,
};

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Clients {
    pub clients: Vec<Client>,
}

/// An MQTT client that is connected, or whose session waits for it.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Client {
    /// The client identifier.
    pub client: String,
    /// Empty for clients without a login.
    pub user: String,
    pub connected: bool,
    /// Address and port of the connection.
    #[schemars(with = "Option<String>")]
    pub address: Option<SocketAddr>,
    /// The client must send something in this time. 0 means that it has no limit.
    pub keep_alive_s: u16,
    /// Topic filters.
    pub subscriptions: Vec<Box<str>>,
    /// Messages that the client has not acknowledged, and their size.
    pub waiting_messages: u64,
    pub waiting_bytes: u64,
    /// Messages that exceeded a limit, since the start of the node.
    pub dropped_messages: u64,
    /// When the session of a disconnected client expires.
    pub expires_in_s: Option<i64>,
}

impl From<SessionState> for Client {
    fn from(state: SessionState) -> Client {
        Client {
            client: state.client_id.to_string(),
            user: Login::name_in(&state.login).to_owned(),
            connected: state.peer.is_some(),
            address: state.peer,
            keep_alive_s: state.keep_alive_s,
            subscriptions: state.filters,
            waiting_messages: state.waiting.0,
            waiting_bytes: state.waiting.1,
            dropped_messages: state.dropped,
            expires_in_s: state.expires_in.map(|span| span.as_millis() / 1000),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ClientsOf {
    after: Option<String>,
    limit: Option<usize>,
}

/// Which connections end. At least one of `client` and `user` must be given.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Disconnect {
    /// The MQTT client identifier.
    client: Option<String>,
    /// The name of a login. Without `client`, its HTTP streams end too.
    user: Option<String>,
    /// Also deletes their sessions, with subscriptions, waiting messages and wills. Default: false.
    #[serde(default)]
    end_sessions: bool,
}

#[derive(Serialize, JsonSchema)]
struct Disconnected {
    connections: usize,
    sessions: usize,
}

async fn disconnect(call: Call, JsonBody(wanted): JsonBody<Disconnect>) -> Result<Disconnected, Problem> {
    let (client, user) = (wanted.client.as_deref(), wanted.user.as_deref());
    if client.is_none() && user.is_none() {
        return Err(Problem::new(Code::BadRequestBody).because("the request needs `client` or `user`"));
    }
    let mut sessions = if wanted.end_sessions { call.broker().sessions_of_logins() } else { Vec::new() };
    sessions.retain(|session| {
        client.is_none_or(|client| *session.client_id == *client)
            && user.is_none_or(|user| Login::name_in(&session.login) == user)
    });
    sessions.iter().for_each(|session| session.forget_will());
    let connections = call.auth().disconnect(user, client);
    sessions.iter().for_each(|session| call.broker().end(session));
    if connections == 0 && sessions.is_empty() {
        let problem = Problem::new(Code::NotFound).because("no such client is connected to this node");
        return Err(
            problem.with("hint", "`millpond clients` lists the clients of one node; choose the node with --url")
        );
    }
    Ok(Disconnected { connections, sessions: sessions.len() })
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint_with_body(
            "post",
            "/v1/clients/disconnect",
            Admin,
            "Ends the connections of an MQTT client or of a login at this node. They can reconnect.",
            disconnect,
        )
        .object("clients/{client}"),
        endpoint(
            "get",
            "/v1/clients",
            Operator,
            "Lists the MQTT clients of the node, by identifier, with their subscriptions and waiting messages.",
            |call| async move {
                let ClientsOf { after, limit: lines } = call.params()?;
                let sessions = call.broker().sessions(&after.unwrap_or_default(), limit(lines), call.now());
                Ok(Clients { clients: sessions.into_iter().map(Client::from).collect() })
            },
        )
        .params(const { &[param("after", "Only identifiers after this one."), LIMIT] }),
    ]
}
