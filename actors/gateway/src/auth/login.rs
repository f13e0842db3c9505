//! An authenticated client, and what it has presented.

use std::{net::IpAddr, sync::Arc};

use millpond_api::{audit::Author, certificates::ClientCertificate};
use millpond_core::time::Timestamp;
use millpond_query::DEFAULT_TENANT;
use serde::{Deserialize, Serialize};

use super::{Grants, Role, jwt::Claims, tenants};

/// An authenticated user. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Login {
    pub name: Arc<str>,
    pub role: Role,
    /// The tenant that the login is limited to; `None` for all tenants.
    pub tenant: Option<Arc<str>>,
    /// Its user or its token names a tenant, or all of them.
    names_tenant: bool,
    kind: LoginKind,
    id: Arc<str>,
    grants: Arc<Grants>,
    /// All roles of a person who has several. Each request uses [those that permit it](Self::acting).
    roles: Option<Arc<[(Role, Arc<Grants>)]>>,
    pub(super) credential: Arc<Credential>,
    pub(super) expires: Option<Timestamp>,
    /// The value of `Auth::generation` before the credential was checked.
    pub(super) generation: u64,
}

/// Where the name of a login comes from. Logins of different kinds are different, even when they have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum LoginKind {
    /// An entry of `auth.users`, or the administrator of the first start.
    User,
    /// A device that has claimed a token.
    Claimed,
    /// A device with a client certificate.
    Certificate,
    /// A device with a pre-shared key of DTLS.
    Key,
    Jwt,
    Anonymous,
}

/// What a client has proved, without its secret. The node checks it again for as long as the client is connected, and
/// before it publishes the client's will. It is stored with the will.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Credential {
    Anonymous,
    /// `verifier` is a fingerprint of the user's `password_hash` or `token_hash`.
    User {
        name: Arc<str>,
        verifier: u64,
    },
    Claimed {
        device: Arc<str>,
        token_hash: String,
    },
    Certificate(ClientCertificate),
    Key {
        name: Arc<str>,
    },
    Jwt(Claims),
    /// The administrator that another node of the site has created for itself. Only a session can have it.
    AdminOfPeer {
        name: Arc<str>,
        token_hash: String,
    },
    /// The session of a browser that has logged in with `of`.
    Cookie {
        number: u64,
        until_ms: i64,
        of: Box<Credential>,
        /// The fingerprint of the key that has signed it. `None` for a cookie of an earlier version.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        signer: Option<u64>,
    },
}

impl LoginKind {
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl Credential {
    /// Whether another node of the site can withdraw it.
    pub(super) fn depends_on_site(&self) -> bool {
        match self {
            Credential::Cookie { of, .. } => of.depends_on_site(),
            other => matches!(
                other,
                Credential::Claimed { .. } | Credential::Certificate(_) | Credential::AdminOfPeer { .. }
            ),
        }
    }
}

impl Login {
    pub(super) fn new(kind: LoginKind, name: &str, tenant: Option<&str>, role: Role, grants: Arc<Grants>) -> Login {
        let names_tenant = tenant.is_some();
        let tenant = tenants::limit_of(tenant);
        let id = match tenant {
            Some(tenant) => format!("{}/{tenant}/{name}", kind.name()),
            None => format!("{}/{name}", kind.name()),
        };
        Login {
            name: name.into(),
            role,
            tenant: tenant.map(Arc::from),
            names_tenant,
            kind,
            id: id.into(),
            grants,
            roles: None,
            credential: Arc::new(Credential::Anonymous),
            expires: None,
            generation: 0,
        }
    }

    /// The login of clients without a user name at a listener with `anonymous = true`. It has the role of a device, and
    /// may publish and subscribe to everything.
    pub fn anonymous() -> Login {
        Login::new(LoginKind::Anonymous, "anonymous", None, Role::Device, Arc::new(Grants::everything()))
    }

    /// One login for the roles of a person, with the topics of all. `None` without any.
    pub(super) fn of_several(mut logins: Vec<Login>) -> Option<Login> {
        // The last one has the most permissions.
        logins.sort_by_key(|login| (login.places().is_none(), login.role));
        if logins.len() <= 1 {
            return logins.pop();
        }
        let all = Vec::from_iter(logins.iter().map(|login| &*login.grants));
        let roles = Arc::<[_]>::from_iter(logins.iter().map(|of| (of.role, Arc::new(of.grants.with_topics_of(&all)))));
        let (role, grants) = roles.last()?.clone();
        Some(Login { role, grants, roles: Some(roles), ..logins.pop()? })
    }

    /// The login in those of its roles that permit a request. Their places add up, but no role gets the routes or the places
    /// of another that does not permit it.
    #[must_use]
    pub fn acting(&self, permits: impl Fn(&Login) -> bool) -> Login {
        let each = self.roles.iter().flat_map(|roles| roles.iter().cloned());
        let able = Vec::from_iter(each.map(|(role, grants)| Login { role, grants, ..self.clone() }).filter(permits));
        match (able.first(), able.last()) {
            (Some(least), Some(most)) if most.places().is_some() => {
                let places = able.iter().filter_map(Login::places).flatten().cloned().collect();
                Login { grants: Arc::new(least.grants.with_places(places)), ..least.clone() }
            }
            (_, most) => most.unwrap_or(self).clone(),
        }
    }

    /// Whether the login would read about all tenants only because it names none. A screen reads only its tiles.
    pub(super) fn lacks_tenant(&self) -> bool {
        !self.names_tenant && matches!(self.role, Role::Viewer | Role::Operator) && self.screen().is_none()
    }

    /// The identifier stays, because ended sessions are listed under it. Topics are not separated by tenant, so none remain.
    pub(super) fn of_default_tenant(self) -> Login {
        let without_topics = |grants: &Grants| Arc::new(grants.with_topics_of(&[]));
        let grants = without_topics(&self.grants);
        let roles = self
            .roles
            .as_ref()
            .map(|roles| Arc::<[_]>::from_iter(roles.iter().map(|(role, grants)| (*role, without_topics(grants)))));
        Login { tenant: Some(DEFAULT_TENANT.into()), grants, roles, ..self }
    }

    /// Tells people with the same name apart.
    pub(super) fn identify(&mut self, person: u64) {
        self.id = self.id.replacen('/', &format!("-{person:016x}/"), 1).into();
    }

    pub fn kind(&self) -> LoginKind {
        self.kind
    }

    /// `KIND/NAME` or `KIND/TENANT/NAME`. It owns MQTT sessions. No part contains a slash.
    pub fn id(&self) -> &Arc<str> {
        &self.id
    }

    /// The name in an [`id`](Self::id).
    pub fn name_in(id: &str) -> &str {
        id.rsplit_once('/').map_or(id, |(_, name)| name)
    }

    pub fn credential(&self) -> &Arc<Credential> {
        &self.credential
    }

    pub(super) fn has_permissions_of(&self, other: &Login) -> bool {
        (self.role, &self.tenant, &self.grants, &self.roles) == (other.role, &other.tenant, &other.grants, &other.roles)
    }

    /// Whether the login, under the name `client_id`, may publish on `topic`.
    pub fn may_publish(&self, client_id: &str, topic: &str) -> bool {
        // One pattern permits the changes of a path by MQTT and by HTTP.
        let topic = if topic.starts_with(crate::mqtt::STATE_CHANGES) { &topic[1..] } else { topic };
        // Brokers report the state of their bridges there.
        let is_allowed = !topic.starts_with("$SYS") || topic.starts_with("$SYS/broker/connection/");
        is_allowed && self.grants.publish(client_id, &self.name, topic)
    }

    /// Whether the login, under the name `client_id`, may read every topic that `filter` can match.
    pub fn may_subscribe(&self, client_id: &str, filter: &str) -> bool {
        self.grants.subscribe(client_id, &self.name, filter)
    }

    /// Whether an own role permits a request that its predefined role permits.
    pub fn may_call(&self, method: &str, path: &str) -> bool {
        // The console asks who is logged in before it shows anything.
        path == "/v1/session" || self.grants.call(&self.name, method, path)
    }

    /// The places of the plant that the login is limited to.
    pub fn places(&self) -> Option<&[String]> {
        self.grants.places.as_deref()
    }

    /// The dashboard whose tiles are all that the login may read.
    pub fn screen(&self) -> Option<&str> {
        self.grants.screen.as_deref()
    }

    /// The patterns of the topics that the login may publish on and subscribe to.
    pub fn topics(&self) -> [&[Box<str>]; 2] {
        self.grants.lists()
    }

    /// Whether the login may send events of `device`, over any protocol.
    pub fn may_send_for(&self, device: &str) -> bool {
        self.may_act_for(&self.name, device)
    }

    /// The same for an MQTT client.
    pub fn may_act_for(&self, client_id: &str, device: &str) -> bool {
        self.grants.send_for(client_id, &self.name, device)
    }

    /// How to change the configuration so that the login may publish on `topic`.
    pub fn missing_entry(&self, topic: &str) -> String {
        let name = &self.name;
        if self.grants.has_own_list {
            return format!(
                "the `publish` list of the user `{name}` in the configuration replaced the default topics: add \"{topic}\" to it"
            );
        }
        format!(
            "give the user `{name}` a `publish` list in the configuration that has \"{topic}\"; it replaces the default topics"
        )
    }
}

/// A short hash that tells keys and verifiers apart.
pub(super) fn fingerprint(parts: &[&[u8]]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
    }
    let mut first = [0; 8];
    hasher.finalize_xof().fill(&mut first);
    u64::from_le_bytes(first)
}

/// The author of a request over HTTP, for the audit trail.
pub fn author(login: Option<&Login>, address: Option<IpAddr>) -> Author {
    Author {
        login: login.map(|login| login.name.to_string()).unwrap_or_default(),
        kind: login.map(|login| login.kind().name()).unwrap_or_default().to_owned(),
        address: address.map(|address| address.to_canonical().to_string()).unwrap_or_default(),
        via: "http".to_owned(),
        tenant: login.and_then(|login| login.tenant.as_deref()).map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::auth::directory::Directory;

    fn person(roles: &[&str]) -> Login {
        let settings = json!({ "roles": [
            { "name": "line-1", "like": "operator", "places": ["line-1"], "publish": ["one/#"] },
            { "name": "line-2", "like": "operator", "places": ["line-2"], "publish": ["two/#"] },
            { "name": "auditor", "like": "admin", "routes": ["GET /v1/audit"], "publish": [] },
        ] });
        let directory = Directory::new(&serde_json::from_value(settings).unwrap(), &[]).unwrap();
        Login::of_several(
            roles.iter().filter_map(|role| directory.login_as(LoginKind::Jwt, "anna", None, role)).collect(),
        )
        .unwrap()
    }

    /// The places for which a request is permitted; `*` for all.
    fn permitted(login: &Login, least: Role, path: &str) -> String {
        let permits = |login: &Login| login.role >= least && login.may_call("GET", path);
        let acting = Some(login.acting(permits)).filter(permits);
        acting.map(|login| login.places().map_or("*".to_owned(), |places| places.join(" "))).unwrap_or_default()
    }

    #[test]
    fn the_roles_of_a_person_add_up_and_lend_each_other_nothing() {
        for roles in [["line-1", "line-2", "auditor", "viewer"], ["viewer", "auditor", "line-2", "line-1"]] {
            let login = person(&roles);
            assert_eq!(permitted(&login, Role::Viewer, "/v1/devices"), "*");
            assert_eq!(permitted(&login, Role::Operator, "/v1/commands"), "line-1 line-2");
            assert_eq!(["/v1/audit", "/v1/site/config"].map(|path| permitted(&login, Role::Admin, path)), ["*", ""]);
            assert_eq!(["one/a", "two/a", "three/a"].map(|topic| login.may_publish("", topic)), [true, true, false]);
        }
    }
}
