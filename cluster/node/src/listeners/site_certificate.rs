//! The certificate of listeners with `tls = true`. The node issues it with the [authority of its site](super::authority).
//!
//! Handshakes check it against the machine's names, addresses and clock, so it is right whenever a client sees it.
//! Otherwise it stays the same, also after a restart, because a browser's exception holds for one certificate.

use std::{fmt, net::IpAddr, sync::Arc};

use millpond_cluster::identity::{
    files, pem,
    tls::{self, Certified, Holder, IssueError},
};
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Env, Mono};
use millpond_gateway::listeners::{ListenerSettings, SiteCertificate};
use parking_lot::Mutex;
use rustls::{
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use crate::{NamesOfMachine, address::Certificates, config::Config};

/// How far the node's clock may be wrong before clients refuse the certificate.
const MARGIN: Span = Span::from_secs(180 * 86_400);
/// Many clients refuse more than 825 days.
const VALID: Span = Span::from_secs(820 * 86_400);
const CHECK_EVERY: Span = Span::from_secs(1);

pub struct NodeCertificate {
    env: Env,
    names: Names,
    state: Arc<Mutex<State>>,
    /// Held while the file is written, so that the newest certificate is written last.
    saving: Arc<Mutex<()>>,
}

/// Where the names of the certificate come from.
pub struct Names {
    configured: Vec<String>,
    of_machine: NamesOfMachine,
    site_address: Arc<Certificates>,
    /// Temporary IPv6 addresses change daily, so they count only where clients can use them.
    has_ipv6: bool,
}

struct State {
    authority: Certified,
    certificate: Option<Certified>,
    /// `certificate`, as handshakes use it.
    key: Option<Arc<CertifiedKey>>,
    check_at: Mono,
}

/// The listeners that have the certificate of the site.
pub fn listeners_of(config: &Config) -> impl Iterator<Item = &ListenerSettings> {
    [&config.mqtt.listeners, &config.http.listeners]
        .into_iter()
        .flat_map(|all| all.iter().filter(|listener| listener.has_site_certificate() && !listener.is_replaced(all)))
}

impl Names {
    pub fn new(config: &Config, of_machine: NamesOfMachine, site_address: Arc<Certificates>) -> Names {
        let mut configured = vec![config.node.name.clone()];
        configured.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        configured.extend_from_slice(&config.node.host_names);
        let url = config.node.url.as_ref().and_then(|url| url.parse::<hyper::Uri>().ok());
        configured.extend(url.as_ref().and_then(hyper::Uri::host).map(|host| host.trim_matches(['[', ']']).to_owned()));
        let advertised = config.site.advertise.as_ref().and_then(|address| address.rsplit_once(':'));
        configured.extend(advertised.map(|(host, _)| host.trim_matches(['[', ']']).to_owned()));
        let addresses = listeners_of(config).map(|listener| listener.listen.ip());
        configured.extend(addresses.filter(|address| !address.is_unspecified()).map(|address| address.to_string()));
        let has_ipv6 = listeners_of(config).any(|listener| listener.listen.is_ipv6());
        Names { configured, of_machine, site_address, has_ipv6 }
    }

    /// In the spelling that a certificate gives back.
    fn now(&self) -> Vec<String> {
        let is_usable = |name: &String| self.has_ipv6 || !name.contains(':');
        let of_machine = (self.of_machine)().into_iter().filter(is_usable);
        let of_site = self.site_address.address().map(|address| address.to_string());
        let mut names = Vec::new();
        for name in self.configured.iter().cloned().chain(of_machine).chain(of_site) {
            let name = name.parse::<IpAddr>().map_or_else(|_| name.to_ascii_lowercase(), |address| address.to_string());
            if tls::is_host(&name) && !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }
}

impl NodeCertificate {
    /// `saved` is the certificate of the last run.
    pub fn new(env: &Env, names: Names, authority: Certified, saved: Option<Certified>) -> NodeCertificate {
        let state = State { authority, certificate: saved, key: None, check_at: env.now() };
        NodeCertificate { env: env.clone(), names, state: Arc::new(state.into()), saving: Arc::default() }
    }

    pub fn set_authority(&self, authority: Certified) {
        let mut state = self.state.lock();
        state.authority = authority;
        state.check_at = self.env.now();
    }

    fn check(&self, state: &mut State) -> Result<(), IssueError> {
        let names = self.names.now();
        let now = self.env.wall();
        if !state.certificate.as_ref().is_some_and(|certificate| fits(certificate, &state.authority, &names, now)) {
            let issued = issue(&state.authority, &names, now)?;
            state.key = Some(for_handshakes(&issued)?);
            state.certificate = Some(issued);
            tracing::info!(names = names.join(", "), "issued a certificate for the listeners");
            self.save();
        }
        if state.key.is_none() {
            // A saved certificate that cannot be used is dropped, and the next check issues another one.
            let saved = state.certificate.take();
            state.key = saved.as_ref().map(for_handshakes).transpose()?;
            state.certificate = saved;
        }
        Ok(())
    }

    fn save(&self) {
        let env = self.env.clone();
        let state = self.state.clone();
        let saving = self.saving.clone();
        self.env.spawn(async move {
            let disk = env.disk.clone();
            let saved = env.unblock(move || {
                let _saving = saving.lock();
                let newest = state.lock().certificate.clone();
                newest.map_or(Ok(()), |newest| files::save_certified(disk.as_ref(), files::LISTENERS, &newest))
            });
            if let Some(Err(error)) = saved.await {
                tracing::warn!(%error, "the certificate of the listeners was not saved; the next start issues another one");
            }
        });
    }
}

impl ResolvesServerCert for NodeCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut state = self.state.lock();
        if self.env.now() >= state.check_at {
            state.check_at = self.env.now().after(CHECK_EVERY);
            if let Err(error) = self.check(&mut state) {
                tracing::error!(%error, "cannot issue a certificate for the listeners (MP0311)");
            }
        }
        state.key.clone()
    }
}

impl SiteCertificate for NodeCertificate {
    fn authority(&self) -> String {
        self.state.lock().authority.certificate.clone()
    }
}

impl fmt::Debug for NodeCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeCertificate").finish_non_exhaustive()
    }
}

fn issue(authority: &Certified, names: &[String], now: Timestamp) -> Result<Certified, IssueError> {
    tls::issue(authority, Holder::Listener(names), now.saturating_sub(MARGIN), VALID)
}

/// A certificate may have further names, such as the address of a network that is down.
fn fits(certificate: &Certified, authority: &Certified, names: &[String], now: Timestamp) -> bool {
    let has_names = tls::names(authority, certificate).is_ok_and(|has| names.iter().all(|name| has.contains(name)));
    let Some((begins, expires)) = tls::validity(certificate.certificate.as_bytes()) else { return false };
    let is_clock_unset = now < tls::SITE_AUTHORITY_BEGINS;
    has_names && (is_clock_unset || begins <= now && now.saturating_add(MARGIN) < expires)
}

fn for_handshakes(certified: &Certified) -> Result<Arc<CertifiedKey>, IssueError> {
    let malformed = || IssueError::Failed("it is not in PEM format".to_owned());
    let certificate = pem::certificate(certified.certificate.as_bytes()).ok_or_else(malformed)?;
    let key = pem::private_key(certified.key.as_bytes()).ok_or_else(malformed)?;
    let key = CertifiedKey::from_der(vec![certificate], key.into(), &millpond_client::tls::provider());
    key.map(Arc::new).map_err(|error| IssueError::Failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(days: i64) -> Timestamp {
        Timestamp::from_millis((21_000 + days) * 86_400_000)
    }

    fn names(all: &[&str]) -> Vec<String> {
        all.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn only_a_new_name_or_another_authority_needs_a_new_certificate() {
        let authority = tls::found_for_site().unwrap();
        let issued = issue(&authority, &names(&["north", "10.0.0.5"]), day(0)).unwrap();
        assert!(fits(&issued, &authority, &names(&["north"]), day(0)));
        assert!(!fits(&issued, &authority, &names(&["north", "10.0.0.6"]), day(0)));
        assert!(!fits(&issued, &tls::found_for_site().unwrap(), &names(&["north"]), day(0)));
    }

    #[test]
    fn a_certificate_is_renewed_half_a_year_early_and_after_a_wrong_clock() {
        let authority = tls::found_for_site().unwrap();
        let north = names(&["north"]);
        let issued = issue(&authority, &north, day(0)).unwrap();
        let fitting = [-182, -180, 459, 460].map(|now| fits(&issued, &authority, &north, day(now)));
        assert_eq!(fitting, [false, true, true, false]);
        assert!(fits(&issued, &authority, &north, Timestamp::from_millis(0)), "a clock that is not set renews nothing");
        let of_1970 = issue(&authority, &north, Timestamp::from_millis(0)).unwrap();
        assert!(!fits(&of_1970, &authority, &north, day(0)));
    }

    #[test]
    fn the_names_are_those_of_the_configuration_and_the_machine() {
        let text = "node = { name = 'north', url = 'https://Mill.example:443/', host_names = ['192.0.2.7'] }\n\
                    http.listeners = [{ listen = '0.0.0.0:8443', tls = true }]";
        let config: Config = toml::from_str(text).unwrap();
        let of_machine = || names(&["north", "not a name", "10.0.0.5", "2001:db8::5"]);
        let found = Names::new(&config, of_machine, Arc::default()).now();
        assert_eq!(found, ["north", "localhost", "127.0.0.1", "::1", "192.0.2.7", "mill.example", "10.0.0.5"]);
    }
}
