//! The cloud under load: one cloud node in its own process, and sites in other processes. Where many sites are needed,
//! connections from this process imitate their nodes.

mod drain;
mod growth;
mod light_site;
mod outage;
mod query;
mod reconcile;
mod report;
mod sites;
mod visible;

use std::path::PathBuf;

use anyhow::{Context, bail};
use clap::ValueEnum;
use millpond_client::node::HttpClient;
use millpond_cluster::identity::{self, Authority, Key, Order, SharingPolicy, Trusted};
use millpond_cluster::transport::{Options, OtherSite, Transport};
use millpond_core::{
    ids::{Incarnation, Origin},
    record::Class,
    time::Span,
};
use millpond_env::{Env, StdRng};
use rand::Rng;
use serde_json::Value;

pub use self::report::CloudReport;
use super::node::{ChildNode, DataDir, Launch, Role, own_directory};
use crate::world::World;

/// The polling interval of waits.
const LOOK_EVERY: Span = Span::from_millis(1);
const TIMEOUT: Span = Span::from_secs(300);

/// A part of the measurement that can be had by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CloudPart {
    /// Latency of an event, and of an alert over two sites, to the cloud
    Visible,
    /// Blocks of many sites, as fast as the cloud acknowledges them
    Reconcile,
    /// A backlog with live events beside it, and the bytes that both send
    Drain,
    /// Queries over one day and over the whole history in the archive
    Query,
    /// An outage with 1,000 events per second on a small disk; only with --only, because it takes long
    Outage,
    /// Thousands of sites with 10 events per second each, a crash of the cloud, and a rollout; only with --only
    Sites,
    /// What ten times the files, the reports of a twin, and the sites of a cell cost; only with --only
    Growth,
}

/// What is measured, and how much of it.
#[derive(Clone, Debug)]
pub struct CloudPlan {
    pub parts: Vec<CloudPart>,
    /// The number of events whose latency is measured. A tenth as many alerts are measured.
    pub events: u32,
    /// Sites that deliver concurrently.
    pub sites: Option<u16>,
    /// How long they deliver.
    pub duration: Option<Span>,
    /// Each event of a light site is a record.
    pub is_single: bool,
    /// Devices of the site with a backlog, one event a second each.
    pub devices: u32,
    /// How long it was offline.
    pub offline: Span,
    /// Days of history that are queried.
    pub days: u32,
    /// The length of the outage, whether it is simulated, and the directory for its node.
    pub outage: Span,
    pub is_simulated: bool,
    pub data: Option<PathBuf>,
}

/// # Errors
/// When a wait for a node fails.
pub async fn run(env: &Env, plan: CloudPlan) -> anyhow::Result<CloudReport> {
    let mut report = CloudReport::default();
    for part in CloudPart::value_variants().iter().copied() {
        if !plan.parts.contains(&part)
            && (!plan.parts.is_empty() || matches!(part, CloudPart::Outage | CloudPart::Sites | CloudPart::Growth))
        {
            continue;
        }
        match part {
            CloudPart::Visible => report.visible = Some(visible::run(env, plan.events).await?),
            CloudPart::Reconcile => report.reconcile = Some(reconcile::run(env, &plan).await?),
            CloudPart::Drain => report.drain = Some(drain::run(env, &plan).await?),
            CloudPart::Query => report.query = Some(query::run(env, &plan).await?),
            CloudPart::Sites => report.sites = Some(sites::run(env, &plan).await?),
            CloudPart::Growth => report.growth = growth::run(env, &plan).await?,
            CloudPart::Outage => report.outage = Some(outage::run(env, &plan).await?),
        }
    }
    Ok(report)
}

/// The authority of a site, which exists only in this process.
struct Name {
    authority: Authority,
    site: String,
}

impl Name {
    fn found(env: &Env, rng: &mut StdRng, site: &str) -> Name {
        let key = Key::random(rng);
        Name { authority: Authority::found(site, &key, env.wall()), site: site.to_owned() }
    }

    /// The identity of a node of the site, in a new directory.
    fn node(&self, env: &Env, rng: &mut StdRng, node: &str, trusts: &[Trusted]) -> anyhow::Result<Launch> {
        self.node_in(env, rng, node, trusts, None)
    }

    /// The same in a chosen directory, which is not removed.
    fn node_in(
        &self,
        env: &Env,
        rng: &mut StdRng,
        node: &str,
        trusts: &[Trusted],
        chosen: Option<PathBuf>,
    ) -> anyhow::Result<Launch> {
        let mut launch = Launch::open();
        let data = chosen.clone().map_or_else(own_directory, Ok)?;
        if chosen.is_some() && data.join("data").exists() {
            bail!("{} exists; choose an empty directory", data.join("data").display());
        }
        let key = Key::random(rng);
        let mut origin = Origin::default();
        rng.fill_bytes(&mut origin.0);
        let order = Order { origin, node, public_key: key.public(), now: env.wall() };
        let (certificate, root) = (self.authority.issue(&order), self.authority.certificate().clone());
        let world = World::new(&data.join("data"))?;
        identity::files::install(world.disk.as_ref(), &key, &certificate, &root, Incarnation(0), &[])?;
        for trusted in trusts {
            identity::save_trusted(world.disk.as_ref(), trusted)?;
        }
        launch.sets.extend(["site.listen=\"127.0.0.1:0\"".to_owned(), format!("node.name=\"{node}\"")]);
        (launch.temporary, launch.data) = (chosen.is_none().then_some(data), chosen);
        Ok(launch)
    }

    /// A socket of this process, from which a node of the site can call the cloud.
    async fn transport(&self, env: &Env, rng: &mut StdRng, cloud: &Name) -> anyhow::Result<(Origin, Transport)> {
        let data = DataDir::new(None)?;
        self.node_in(env, rng, "north", &[], Some(data.path.clone()))?;
        let me =
            identity::NodeIdentity::load(World::new(&data.path.join("data"))?.disk.as_ref())?.context("an identity")?;
        let (origin, listen, provider) = (me.origin, ([127, 0, 0, 1], 0).into(), millpond_client::tls::provider());
        let opened = Transport::open(env, Options { listen, identity: me.into(), provider }).await;
        let (transport, mut heard) = opened.context("each site needs a socket: see `ulimit -n`")?;
        env.spawn(async move { while heard.recv().await.is_some() {} });
        let (authority, revoked) = (cloud.authority.certificate().clone(), Default::default());
        transport.set_others(vec![OtherSite { site: cloud.site.clone(), authority, revoked, admitted: None }])?;
        Ok((origin, transport))
    }

    /// The trust entry that another site has for this one.
    fn trusted(&self, classes: &[Class], uplink: Vec<String>) -> Trusted {
        Trusted {
            site: self.site.clone(),
            authority: self.authority.certificate().clone(),
            terms: SharingPolicy {
                paths: None,
                classes: classes.to_vec(),
                devices: vec!["*".to_owned()],
                masks: Default::default(),
            },
            addresses: Vec::new(),
            take: Class::ALL.to_vec(),
            uplink,
            is_mutual: false,
            budget: None,
            permit: None,
        }
    }
}

/// A node of the cloud that trusts these sites.
async fn cloud(
    env: &Env,
    rng: &mut StdRng,
    config: &str,
    sets: &[&str],
    sites: &[&Name],
) -> anyhow::Result<(Name, ChildNode, HttpClient)> {
    let name = Name::found(env, rng, "cloud");
    let trusts: Vec<Trusted> = sites.iter().map(|site| site.trusted(&[], Vec::new())).collect();
    let mut launch = name.node(env, rng, "cloud", &trusts)?;
    launch.role = Role::Cloud;
    launch.config = Some(config.to_owned());
    launch.sets.extend(sets.iter().map(|set| (*set).to_owned()));
    let node = ChildNode::start(env, launch).await?;
    let client = node.client(env, None)?;
    Ok((name, node, client))
}

/// A node of a site that delivers to the cloud.
async fn edge(
    env: &Env,
    rng: &mut StdRng,
    (site, cloud): (&Name, &Name),
    receiver: &ChildNode,
    config: &str,
) -> anyhow::Result<(ChildNode, HttpClient)> {
    let uplink = receiver.site().context("the cloud has no address")?.to_string();
    let mut launch = site.node(env, rng, "north", &[cloud.trusted(&Class::ALL, vec![uplink])])?;
    launch.config = Some(config.to_owned());
    let node = ChildNode::start(env, launch).await?;
    let client = node.client(env, None)?;
    Ok((node, client))
}

/// Polls until the condition holds, and returns how long that took.
async fn until(env: &Env, what: &str, so: impl AsyncFn() -> anyhow::Result<bool>) -> anyhow::Result<Span> {
    let begun = env.now();
    while env.now().since(begun) < TIMEOUT {
        if so().await? {
            return Ok(env.now().since(begun));
        }
        env.sleep(LOOK_EVERY).await;
    }
    bail!("{what}: not within {TIMEOUT}")
}

/// Records of a site that the cloud has, and those that it knows to be at the site.
async fn ledger(client: &HttpClient, site: &str) -> anyhow::Result<(u64, u64)> {
    let sites = client.get("/v1/cloud/sites").await?;
    let found = sites["sites"].as_array().into_iter().flatten().find(|row| row["site"] == site).cloned();
    let row = found.unwrap_or(Value::Null);
    Ok((row["delivered"].as_u64().unwrap_or(0), row["at_site"].as_u64().unwrap_or(u64::MAX)))
}
