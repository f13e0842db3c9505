//! Invitations for nodes, and tickets for other sites.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};

use millpond_actors::{STORE_FILE, stopped_journal};
use millpond_cluster::identity::{
    self, ADDRESSES_MAX, BadToken, Guests, Terms, Token, files, is_address, is_reachable_address,
};
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_store::{OpenError, inspect};

use super::{at_an_authority, identity_told, member};
use crate::{
    commands::out,
    exit::{Failure, UserError},
    world::os,
};

/// How long a node that is alone may take to open its port.
const OPENS_WITHIN: Span = Span::from_secs(10);
const LOOK_EVERY: Span = Span::from_millis(100);

#[derive(Debug, clap::Args)]
pub struct Invitation {
    /// IP address or host name at which the guest reaches this node (`site.listen`); may be repeated. Default: the addresses that the running node
    /// listens on or advertises
    #[arg(long = "address", value_name = "HOST:PORT", value_parser = address)]
    addresses: Vec<String>,
    /// How long the invitation is valid
    #[arg(long, default_value = "1h", value_name = "SPAN")]
    expires: Span,
}

impl Default for Invitation {
    fn default() -> Invitation {
        Invitation { addresses: Vec::new(), expires: Span::from_secs(3600) }
    }
}

impl Invitation {
    /// Saves the invitation, and prints it.
    pub async fn issue(self, data: &Path, guests: Guests) -> anyhow::Result<()> {
        self.issue_on(data, guests, &Terms::default()).await
    }

    /// The same for a ticket with terms.
    pub async fn issue_on(self, data: &Path, guests: Guests, terms: &Terms) -> anyhow::Result<()> {
        if let Some(problem) = terms.problem() {
            return Err(UserError::new(problem).into());
        }
        let (env, me) = member(data)?;
        if !me.has_authority {
            let told = UserError::new(format!("this node does not have the key of the authority of site {}", me.site));
            let hint = format!("run this command {}", at_an_authority(&env));
            return Err(told.failure(Failure::NoInput).code("MP0602").hint(hint).into());
        }
        let Invitation { mut addresses, expires } = self;
        if addresses.len() > ADDRESSES_MAX || !addresses.iter().all(|address| is_reachable_address(address)) {
            let told = UserError::new("an invitation needs 1 to 16 addresses at which other nodes reach this one");
            return Err(told
                .hint("for example --address 10.0.0.5:7800 or --address cloud.example.com:7800, not 0.0.0.0")
                .into());
        }
        let will_open = files::is_alone(env.disk.as_ref()).map_err(identity_told)? && is_running(&env, data);
        if addresses.is_empty() && !will_open {
            addresses = own_addresses(&env)?;
        }
        let until = env.wall().saturating_add(expires);
        let invited = identity::invite(&env, &mut env.rng("invitation"), &me, Vec::new(), until, guests);
        let mut token = invited.map_err(identity_told)?;
        terms.save(env.disk.as_ref(), &token).map_err(identity_told)?;
        if will_open {
            // The saved invitation is what makes the node open its port.
            wait_for_port(&env).await?;
            if addresses.is_empty() {
                addresses = own_addresses(&env)?;
            }
        }
        addresses.iter().for_each(|address| token.add_address(address));
        match guests {
            Guests::Nodes(nodes) => {
                let (whom, on) =
                    if nodes == 1 { ("one node".to_owned(), "that node") } else { (format!("{nodes} nodes"), "each") };
                eprintln!("This invitation admits {whom} to site {} until {until}. Run on {on}:", me.site);
                eprintln!("  millpond setup --join INVITATION --start");
            }
            Guests::Site => {
                let whose = terms.tenant.as_ref().map(|tenant| format!(" of the tenant {tenant}")).unwrap_or_default();
                eprintln!(
                    "This ticket connects one site{whose} to {} until {until}. Run on one of its nodes:",
                    me.site
                );
                eprintln!("  millpond setup --site NAME --cloud TICKET --start    for a new site");
                eprintln!("  millpond site connect TICKET                         for an existing one");
            }
        }
        out(format!("{token}\n"))
    }
}

/// Reads an invitation for a node, or a ticket for a site.
pub fn read(text: &str, is_for_site: bool) -> anyhow::Result<Token> {
    let bad = |message: &str| UserError::new(message).code("MP0603").failure(Failure::BadInput);
    let token: Token = text.parse().map_err(|error: BadToken| {
        let command = if is_for_site { "site" } else { "node" };
        let hint = format!("copy the whole line that `millpond {command} invite` printed");
        bad("the invitation is malformed").hint(hint).because(error)
    })?;
    let told = match (token.is_for_site, is_for_site) {
        _ if token.is_for_neighbor => UserError::new("this ticket connects two sites without a cloud")
            .hint("enter it in the console under Setup, where you also choose what this site shares"),
        (true, false) => bad("this is a ticket that connects a site to a cloud, not an invitation for a node")
            .hint("use it with `millpond site connect` or `millpond setup --cloud`"),
        (false, true) => bad("this is an invitation for a node, not a ticket that connects a site to a cloud").hint(
            "use it with `millpond node join` or `millpond setup --join`; `millpond site invite` prints a ticket",
        ),
        _ => return Ok(token),
    };
    Err(told.into())
}

fn is_running(env: &Env, data: &Path) -> bool {
    let is_busy = |error| matches!(error, OpenError::Device(cause) if cause.kind() == io::ErrorKind::ResourceBusy);
    data.join(STORE_FILE).is_file() && inspect(&stopped_journal(&env.disk)).is_err_and(is_busy)
}

async fn wait_for_port(env: &Env) -> anyhow::Result<()> {
    let opened = async {
        while files::is_alone(env.disk.as_ref()).map_err(identity_told)? {
            env.sleep(LOOK_EVERY).await;
        }
        Ok(())
    };
    env.timeout(OPENS_WITHIN, opened).await.map_err(|_| {
        let told = UserError::new("the node has not opened its port for other nodes").failure(Failure::Unavailable);
        told.code("MP0501").hint("its log has the cause; is the address in `site.listen` in use?")
    })?
}

pub fn address(text: &str) -> Result<String, &'static str> {
    if is_address(text) { Ok(text.to_owned()) } else { Err("a host and a port are required, such as 10.0.0.5:7800") }
}

pub fn own_addresses(env: &Env) -> anyhow::Result<Vec<String>> {
    let address = files::address(env.disk.as_ref()).map_err(identity_told)?.ok_or_else(|| {
        let told = UserError::new("the address at which other nodes reach this one is unknown");
        told.failure(Failure::BadInput).hint("start the node first, or give the address with --address HOST:PORT")
    })?;
    let Ok(listener) = address.parse() else { return Ok(vec![address]) };
    Ok(reachable(listener, os::addresses()).iter().map(SocketAddr::to_string).collect())
}

/// The addresses of a listener on a machine with these interfaces.
fn reachable(listener: SocketAddr, mut interfaces: Vec<IpAddr>) -> Vec<SocketAddr> {
    if !listener.ip().is_unspecified() {
        return vec![listener];
    }
    interfaces.retain(|ip| ip.is_ipv4() || listener.is_ipv6());
    if interfaces.is_empty() {
        interfaces.push(if listener.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    interfaces.into_iter().take(ADDRESSES_MAX).map(|ip| SocketAddr::new(ip, listener.port())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_on_all_interfaces_is_reached_at_each_of_them() {
        let of = |listener: &str, interfaces: &[&str]| {
            let interfaces = interfaces.iter().map(|ip| ip.parse().unwrap()).collect();
            Vec::from_iter(reachable(listener.parse().unwrap(), interfaces).iter().map(SocketAddr::to_string))
        };
        assert_eq!(of("10.0.0.5:7800", &["10.0.0.6"]), ["10.0.0.5:7800"]);
        assert_eq!(of("0.0.0.0:7800", &["10.0.0.6", "fd00::6"]), ["10.0.0.6:7800"]);
        assert_eq!(of("0.0.0.0:7800", &["fd00::6"]), ["127.0.0.1:7800"]);
    }
}
