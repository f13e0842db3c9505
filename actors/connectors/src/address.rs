//! Addresses such as `kafka+tls://one:9093,two:9093` or `postgres://db/plant`.

use anyhow::{Context, Result, bail, ensure};
use millpond_client::mqtt::{Connection, MqttError, Options};
use millpond_core::time::Span;
use millpond_env::{Env, Stream};

use crate::{
    login::{self, Login},
    within,
};

pub const CONNECT_TIMEOUT: Span = Span::from_secs(10);

/// A scheme, with its default ports without and with TLS.
#[derive(Clone, Copy)]
pub struct Scheme(pub &'static str, pub u16, pub u16);

pub const MQTT: Scheme = Scheme("mqtt", 1883, 8883);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub has_tls: bool,
    /// At least one.
    pub servers: Vec<(String, u16)>,
    pub path: String,
}

impl Address {
    pub fn parse(text: &str, Scheme(scheme, plain, secure): Scheme) -> Result<Address> {
        let (has_tls, rest) = match text.strip_prefix(scheme).and_then(|rest| rest.split_once("://")) {
            Some(("", rest)) => (false, rest),
            Some(("+tls" | "s", rest)) => (true, rest),
            _ => bail!("the address must start with {scheme}:// or {scheme}+tls://"),
        };
        ensure!(!rest.contains('@'), "the address must not contain a login: use `login.user` and `login.password`");
        ensure!(!rest.contains('?'), "the address must not contain options");
        let (servers, path) = rest.split_once('/').unwrap_or((rest, ""));
        let server = |text: &str| {
            let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
                Some((host, port)) => (host, port.parse().ok().with_context(|| format!("`{port}` is not a port"))?),
                None => (text, if has_tls { secure } else { plain }),
            };
            ensure!(!host.is_empty(), "the address has no host");
            Ok((host.trim_matches(['[', ']']).to_owned(), port))
        };
        let servers = servers.split(',').map(str::trim).map(server).collect::<Result<_>>()?;
        Ok(Address { has_tls, servers, path: path.to_owned() })
    }

    /// Connects to the first server that accepts, with TLS if the address has it.
    pub async fn connect(&self, env: &Env, login: &Login) -> Result<Box<dyn Stream>> {
        let (host, stream) = self.connect_plain(env).await?;
        self.secure(env, login, host, stream).await
    }

    /// For protocols that start TLS later. Also returns the host.
    pub async fn connect_plain(&self, env: &Env) -> Result<(&str, Box<dyn Stream>)> {
        let mut failures = Vec::new();
        for (host, port) in &self.servers {
            match within(env, CONNECT_TIMEOUT, async { Ok(env.net.connect(host, *port).await?) }).await {
                Ok(stream) => return Ok((host, stream)),
                Err(error) => failures.push(format!("{host}:{port}: {error}")),
            }
        }
        bail!("cannot connect to {}", failures.join("; "))
    }

    /// Starts TLS if the address has it.
    pub async fn secure(
        &self,
        env: &Env,
        login: &Login,
        host: &str,
        stream: Box<dyn Stream>,
    ) -> Result<Box<dyn Stream>> {
        if !self.has_tls {
            return Ok(stream);
        }
        let trust = login::trust(env, login).await?;
        let secured = within(env, CONNECT_TIMEOUT, async { Ok(trust.connect(host, stream).await?) }).await;
        secured.with_context(|| format!("cannot establish a TLS connection to {host}"))
    }
}

/// Logs in at the first broker of `url` that accepts a connection. `options` describes the session.
pub async fn connect_mqtt(env: &Env, url: &str, login: &Login, options: Options) -> Result<Connection> {
    let (address, password) = (Address::parse(url, MQTT)?, login::password(env, login).await?);
    let trust = if address.has_tls { Some(login::trust(env, login).await?) } else { None };
    let (options, mut failures) =
        (Options { user: login.user.clone(), password, trust, keep_alive: true, ..options }, Vec::new());
    for (host, port) in address.servers {
        match Connection::open(env, Options { host, port, ..options.clone() }).await {
            Err(error @ MqttError::Unreachable { .. }) => failures.push(error.to_string()),
            opened => return Ok(opened?),
        }
    }
    bail!(failures.join("; "))
}
#[cfg(test)]
mod tests {
    use super::*;

    const KAFKA: Scheme = Scheme("kafka", 9092, 9093);
    const POSTGRES: Scheme = Scheme("postgres", 5432, 5432);

    #[test]
    fn ports_have_defaults_and_secrets_are_not_repeated() {
        let address = Address::parse("kafka+tls://one, [::1],[::2]:7/x", KAFKA).unwrap();
        assert_eq!(address.servers, [("one".into(), 9093), ("::1".into(), 9093), ("::2".into(), 7)]);
        for wrong in ["db", "mqtt://db", "postgres://", "postgres://db:x", "postgres://me:hunter2@db"] {
            assert!(!Address::parse(wrong, POSTGRES).unwrap_err().to_string().contains("hunter2"));
        }
    }
}
