//! The demo: two sites of three nodes and a cloud node, each in its own process, fleets that publish to all nodes over
//! MQTT, and a view of what happens when nodes die and when a site's uplink is cut.
//!
//! The view gets its data as a user would: from acknowledgements, and from the nodes' HTTP API with a login. The tasks
//! update [`Status`], and a view only shows it. The nodes exit with this program, however it ends.

mod audit;
mod cloud;
mod config;
mod fleet;
mod foreign;
mod ledger;
mod lines;
mod mesh;
mod pace;
mod plant;
mod reconcile;
mod relay;
mod screen;
mod show;
mod status;
mod upkeep;
mod watch;

use std::{path::PathBuf, pin::pin, sync::Arc};

use anyhow::Context;
use lines::Lines;
use mesh::{Mesh, NODES, SITES, nodes_of};
use millpond_client::node::HttpClient;
use millpond_core::time::{Span, Timestamp};
use millpond_env::Env;
use parking_lot::Mutex;
use reconcile::{Comparison, Question};
use status::{Audit, NodeStatus, Status};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::{bench::node::ChildNode, roles::signals::Signals};

/// How often the view is updated and the nodes' processes are checked.
const TICK: Span = Span::from_millis(200);
/// How long one request may take that stores, seals or archives the history. A busy machine needs more than a usual timeout.
const PREPARATION: Span = Span::from_secs(600);
/// How long the sites, and then the cloud, may take at the end to report their stored readings.
const SETTLE: Span = Span::from_secs(10);
const SETTLE_CLOUD: Span = Span::from_secs(60);
/// Machines whose clocks are behind stamp their readings with a time before the start.
const LOOK_BACK: Span = Span::from_secs(3600);
/// The factor by which the second site is smaller than the first.
const SMALLER: u32 = 3;

#[derive(Clone, Debug)]
pub struct Options {
    /// `None`: until Ctrl-C.
    pub length: Option<Span>,
    /// Readings per second, of all machines together.
    pub rate: u32,
    /// Of the first site.
    pub machines: u32,
    /// `None`: a temporary directory.
    pub data: Option<PathBuf>,
    pub plain: bool,
    pub seed: u64,
    /// When a node is killed automatically.
    pub kill_after: Option<Span>,
    /// How long a killed node stays down in line mode. On a screen, the user decides.
    pub restart_after: Span,
    /// When the uplink of the second site is cut automatically.
    pub cut_after: Option<Span>,
    /// How long it stays cut then.
    pub heal_after: Span,
}

impl Options {
    fn machines_of(&self, site: usize) -> u32 {
        if site == 0 { self.machines } else { (self.machines / SMALLER).max(1) }
    }
}

/// Runs until the time is over or the user ends it. Returns `true` if every published reading was acknowledged and is
/// stored at its site, and the cloud has the same.
///
/// # Errors
/// When a node does not start, or cannot be started again. The terminal and temporary data are left as they were found.
pub async fn run(env: &Env, options: Options) -> anyhow::Result<bool> {
    let mut signals = Signals::of_terminal()?;
    let machines: u32 = (0..SITES.len()).map(|site| options.machines_of(site)).sum();
    eprintln!("starting two sites of three nodes each and a cloud, with {machines} machines …");
    // Canceling drops the nodes, which ends them, and their data.
    let demo = tokio::select! {
        biased;
        signal = signals.end() => return given_up(signal),
        demo = Demo::start(env, &options) => demo?,
    };
    demo.run(&options, &mut signals).await
}

fn given_up(signal: &str) -> anyhow::Result<bool> {
    eprintln!("{signal}: stopped before all numbers were compared");
    Ok(false)
}

/// The running demo, and the clients that query its nodes.
struct Demo {
    env: Env,
    mesh: Mesh,
    clients: Vec<HttpClient>,
    cloud: HttpClient,
    status: Shared,
    since: Timestamp,
    /// By site: readings of each machine from `since` on, before the demo began.
    before: Vec<Vec<u64>>,
    begun: Timestamp,
    /// Stops the machines.
    stop: CancellationToken,
    published: Vec<oneshot::Receiver<()>>,
    /// Stops the monitoring tasks.
    unwatch: CancellationToken,
    watched: Vec<oneshot::Receiver<()>>,
}

impl Demo {
    async fn start(env: &Env, options: &Options) -> anyhow::Result<Demo> {
        let tokens = config::Tokens::new(env);
        let mesh = Mesh::start(env, options.data.as_deref(), &tokens).await?;
        eprintln!("storing a week of history …");
        let patient = |node: &ChildNode| anyhow::Ok(node.client(env, Some(&tokens.view))?.with_timeout(PREPARATION));
        let founder = patient(&mesh.nodes[0])?;
        plant::store_history(&founder, env.wall()).await?;
        upkeep::prepare(env, &founder, &patient(&mesh.cloud)?).await?;
        let clients: Vec<HttpClient> =
            mesh.nodes.iter().map(|node| node.client(env, Some(&tokens.view))).collect::<anyhow::Result<_>>()?;
        let cloud = mesh.cloud.client(env, Some(&tokens.view))?;

        let ready = env.now();
        let nodes =
            mesh.nodes.iter().map(|node| NodeStatus::new(node.pid(), node.mqtt(), node.http(), ready)).collect();
        let status = Shared::new(Mutex::new(Status::new(ready, mesh.path().to_owned(), nodes)));
        {
            let mut status = status.lock();
            status.cloud.pid = mesh.cloud.pid();
            status.cloud.http = format!("{}:{}", mesh.cloud.http().0, mesh.cloud.http().1);
            // The fragment stays in the browser: no request and no log has the token.
            status.console = format!("http://{}/#token={}&wall", status.nodes[0].http, tokens.view);
            status.say_where(ready);
        }
        let addresses: Vec<(String, u16)> =
            mesh.nodes.iter().map(|node| (node.mqtt().0.to_owned(), node.mqtt().1)).collect();
        let begun = env.wall();
        let (machines, lines) = fleet::open(env, options, &addresses, &tokens.fleet, &status).await?;
        let since = env.wall().saturating_sub(LOOK_BACK);
        let mut before = Vec::new();
        for site in 0..SITES.len() {
            let machines = status.lock().machines_of(site);
            before.push(audit::stored(&clients[nodes_of(site).start], &machines, since).await?);
        }
        let (stop, unwatch) = (CancellationToken::new(), CancellationToken::new());
        let (published, watched) = (Vec::new(), Vec::new());
        let env = env.clone();
        let mut demo =
            Demo { env, mesh, clients, cloud, status, since, before, begun, stop, published, unwatch, watched };
        demo.publish(machines, lines);
        demo.watch();
        upkeep::await_machines(&demo.env, &demo.status).await;
        Ok(demo)
    }

    fn publish(&mut self, machines: Vec<fleet::Machines>, lines: Vec<fleet::FleetConnection>) {
        let env = &self.env;
        let machines = machines.into_iter().map(|machines| spawn(env, machines.run(env.clone(), self.stop.clone())));
        self.published = machines.collect();
        self.published.extend(lines.into_iter().map(|line| spawn(env, line.run(env.clone()))));
    }

    fn watch(&mut self) {
        let (env, status, stop) = (&self.env, &self.status, &self.unwatch);
        for node in 0..NODES {
            let client = self.clients[node].clone();
            self.watched.push(spawn(env, watch::run(env.clone(), node, client, status.clone(), stop.clone())));
        }
        for site in 0..SITES.len() {
            let (clients, before) = (self.clients.clone(), (self.since, self.before[site].clone()));
            let audited = audit::run(env.clone(), site, clients, before, status.clone(), stop.clone());
            self.watched.push(spawn(env, audited));
        }
        let sealing = upkeep::keep_sealing(env.clone(), self.clients[nodes_of(0)].to_vec());
        let sealing = stop.clone().run_until_cancelled_owned(sealing);
        env.spawn(async move {
            sealing.await;
        });
        let client = self.cloud.clone();
        self.watched.push(spawn(env, cloud::run(env.clone(), client, self.since, status.clone(), stop.clone())));
    }

    /// Shows the demo until it ends, then counts the readings.
    async fn run(mut self, options: &Options, signals: &mut Signals) -> anyhow::Result<bool> {
        let shown = show::run(&self.env, options, (&mut self.mesh, &self.status), signals).await;
        self.stop.cancel();
        shown?;
        eprintln!("counting what the sites and the cloud have …");
        let (env, status) = (self.env.clone(), self.status.clone());
        let mut lines = Lines::new(env.now());
        let counted = {
            let mut counting = pin!(self.count());
            loop {
                lines.print(&mut status.lock(), env.now())?;
                tokio::select! {
                    biased;
                    signal = signals.end() => return given_up(signal),
                    counted = &mut counting => break counted,
                    () = env.sleep(TICK) => {}
                }
            }
        };
        lines.print_figures(&status.lock(), env.now())?;
        let (audit, found) = counted?;
        tokio::select! {
            biased;
            signal = signals.end() => return given_up(signal),
            stopped = self.mesh.stop(&self.env) => stopped?,
        }
        let status = self.status.lock();
        let summary = lines::summary(&status, audit.stored, self.env.now());
        crate::commands::out(summary + &lines::summary_of_cloud(&status, &found))?;
        Ok(status.published == status.acked && status.acked == audit.stored && audit.missing == 0 && found.agrees())
    }

    /// Waits for the last acknowledgements and for the cloud to have everything, then stops monitoring.
    async fn count(&mut self) -> anyhow::Result<(Audit, Comparison)> {
        for task in std::mem::take(&mut self.published) {
            task.await.context("the fleet failed")?;
        }
        let measured = (self.begun, self.env.wall());
        show::restore(&self.env, &mut self.mesh, &self.status).await?;
        let audit = self.settled().await?;
        let found = self.reconciled(measured).await?;
        self.unwatch.cancel();
        for task in std::mem::take(&mut self.watched) {
            let _ = task.await;
        }
        Ok((audit, found))
    }

    /// The readings stored at the sites. Polls until they match the acknowledged ones.
    async fn settled(&self) -> anyhow::Result<Audit> {
        let until = self.env.now().after(SETTLE);
        loop {
            let late = self.env.now() >= until;
            match self.audit().await {
                Ok(audit) if late || (audit.missing == 0 && audit.stored >= audit.acked) => return Ok(audit),
                Err(error) if late => return Err(error.context("a site does not report what it has stored")),
                _ => {}
            }
            self.env.sleep(TICK).await;
        }
    }

    /// Any node responds for its whole site.
    async fn audit(&self) -> anyhow::Result<Audit> {
        let mut all = Audit::default();
        for (site, before) in self.before.iter().enumerate() {
            let machines = self.status.lock().machines_of(site);
            let stored = audit::stored(&self.clients[nodes_of(site).start], &machines, self.since).await?;
            all = all.and(Audit::of(&machines, before, &stored));
        }
        Ok(all)
    }

    /// The readings in the cloud. Polls until they match those of the sites.
    async fn reconciled(&self, measured: (Timestamp, Timestamp)) -> anyhow::Result<Comparison> {
        let Demo { clients: nodes, cloud, before, since, .. } = self;
        let question = Question { nodes, cloud, before, since: *since, measured };
        let until = self.env.now().after(SETTLE_CLOUD);
        loop {
            let late = self.env.now() >= until;
            match reconcile::look(&question, &self.status, late).await {
                Ok(found) if late || found.agrees() => return Ok(found),
                Err(error) if late => return Err(error.context("the cloud does not report what it has")),
                _ => {}
            }
            self.env.sleep(TICK).await;
        }
    }
}

/// The status, shared by the tasks of the demo.
type Shared = Arc<Mutex<Status>>;

/// Spawns a task and returns a future of its result.
fn spawn<T: Send + 'static>(env: &Env, task: impl Future<Output = T> + Send + 'static) -> oneshot::Receiver<T> {
    let (tx, rx) = oneshot::channel();
    env.spawn(async move {
        let _ = tx.send(task.await);
    });
    rx
}
