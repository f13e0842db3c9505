//! `millpond site move`, `replace` and `remove`.

use anyhow::Context;
use millpond_api::{
    fleet::{Moved, Removed},
    setup::Invitation,
};
use millpond_client::http::escape;
use millpond_cluster::identity::Token;
use millpond_core::time::Span;
use serde_json::json;

use crate::{
    commands::{
        backup::data_of,
        node::invitation,
        out,
        remote::{Remote, typed},
    },
    world::World,
};

#[derive(Debug, clap::Args)]
pub struct Move {
    /// Name of the site, as `millpond site list` shows it
    site: String,
    /// Its new tenant
    tenant: String,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Args)]
pub struct Replace {
    /// Name of the site, as `millpond site list` shows it
    site: String,
    /// IP address or host name at which the new box reaches the cloud's node (`site.listen`); may be repeated. Default: the addresses that the
    /// node listens on or advertises
    #[arg(long = "address", value_name = "HOST:PORT", value_parser = invitation::address)]
    addresses: Vec<String>,
    /// How long the ticket is valid
    #[arg(long, default_value = "7d", value_name = "SPAN")]
    expires: Span,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Args)]
pub struct Remove {
    /// Name of the site, as `millpond site list` shows it
    site: String,
    #[command(flatten)]
    remote: Remote,
}

impl Move {
    pub async fn run(self) -> anyhow::Result<()> {
        let Move { site, tenant, remote } = self;
        let body = json!({ "tenant": tenant }).to_string();
        let moved = remote.ask("PUT", &format!("/v1/cloud/sites/{}/tenant", escape(&site)), Some(body)).await?;
        if remote.json {
            return out(format!("{moved}\n"));
        }
        match typed::<Moved>(&moved)?.earlier_tenant {
            earlier if earlier == tenant => eprintln!("The site {site} already belongs to {tenant}."),
            earlier => {
                eprintln!("The site {site} has moved from {earlier} to {tenant}, and gets the rollouts of {tenant}.");
                eprintln!("Its archived events follow; until then, the queries of both tenants have a warning.");
            }
        }
        Ok(())
    }
}

impl Replace {
    pub async fn run(self) -> anyhow::Result<()> {
        let Replace { site, mut addresses, expires, remote } = self;
        let is_here =
            ["127.0.0.1", "localhost", "[::1]"].iter().any(|host| remote.url().contains(&format!("//{host}:")));
        if let Some(data) = data_of(&remote.data).filter(|_| addresses.is_empty() && is_here) {
            addresses = invitation::own_addresses(&World::new(&data)?)?;
        }
        let first = addresses.first().and_then(|address| address.rsplit_once(':'));
        let host = first.map(|(host, _)| host.trim_matches(['[', ']']));
        let wanted = json!({ "replaces": site, "expires": expires, "address": host });
        let invited: Invitation = typed(&remote.post("/v1/site/invitations", &wanted).await?)?;
        let mut ticket: Token = invited.token.parse().context("the ticket is malformed")?;
        if !addresses.is_empty() {
            ticket.addrs.clear();
            ticket.names.clear();
            addresses.iter().for_each(|address| ticket.add_address(address));
        }
        eprintln!("This ticket makes one box the site {site}, until {}. Run on it:", ticket.expires());
        eprintln!("  millpond setup --yes --cloud TICKET --start");
        eprintln!(
            "It gets the rollouts, desired states and registry entries. What was set up only at the site is not in the cloud."
        );
        out(format!("{ticket}\n"))
    }
}

impl Remove {
    pub async fn run(self) -> anyhow::Result<()> {
        let Remove { site, remote } = self;
        let removed = remote.ask("DELETE", &format!("/v1/cloud/sites/{}", escape(&site)), None).await?;
        if remote.json {
            return out(format!("{removed}\n"));
        }
        let Removed { ended_alerts, .. } = typed(&removed)?;
        eprintln!("The site {site} is removed. Alerts that have ended with it: {ended_alerts}.");
        eprintln!("Its history stays. `millpond site replace {site}` prints a ticket that brings it back.");
        Ok(())
    }
}
