//! The site's address at this node: offers the duty, and carries out what the [`Keeper`] decides.

pub(crate) mod certificates;

use std::{convert::Infallible, io, net::Ipv4Addr, sync::Arc};

use millpond_actors::DataPlaneHandle;
use millpond_cluster::mesh::MeshApi;
use millpond_core::{backoff::Backoff, duty::Duty};
use millpond_env::Interface;
use millpond_mesh::address::{self, Effect, Keeper, PACKET_BYTES, Standing, Station};
use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

pub use self::certificates::Certificates;
use crate::config::Config;

const CODE: &str = "MP0503";

pub struct SiteAddress {
    plane: DataPlaneHandle,
    mesh: Arc<MeshApi>,
    /// The address is released with this.
    stop: CancellationToken,
    current: Mutex<Option<Current>>,
    pub certificates: Arc<Certificates>,
}

struct Current {
    address: Ipv4Addr,
    problem: Arc<Mutex<Option<String>>>,
    _task: DropGuard,
}

/// Keeps one address.
struct Task {
    plane: DataPlaneHandle,
    mesh: Arc<MeshApi>,
    address: Ipv4Addr,
    problem: Arc<Mutex<Option<String>>>,
}

impl SiteAddress {
    pub fn new(plane: &DataPlaneHandle, mesh: Arc<MeshApi>, stop: CancellationToken) -> SiteAddress {
        SiteAddress { plane: plane.clone(), mesh, stop, current: Mutex::default(), certificates: Arc::default() }
    }

    pub fn address(&self) -> Option<Ipv4Addr> {
        self.current.lock().as_ref().map(|current| current.address)
    }

    /// Why this node cannot hold the address, or clients cannot use it.
    pub fn problems(&self) -> Vec<String> {
        let of_task = self.current.lock().as_ref().and_then(|current| current.problem.lock().clone());
        of_task.into_iter().chain(self.certificates.problems()).collect()
    }

    pub fn configure(&self, config: &Config) {
        if self.address() == config.site.address {
            return;
        }
        self.certificates.set_address(config.site.address);
        *self.current.lock() = config.site.address.map(|address| {
            let task = Task { plane: self.plane.clone(), mesh: self.mesh.clone(), address, problem: Arc::default() };
            let stop = self.stop.child_token();
            let current = Current { address, problem: task.problem.clone(), _task: stop.clone().drop_guard() };
            if listens_on_all_addresses(config) {
                self.plane.env.spawn(async move { _ = stop.run_until_cancelled(task.run()).await });
            } else {
                task.report(Some("its listeners have fixed addresses; set their `listen` to 0.0.0.0:PORT".into()));
            }
            current
        });
    }
}

/// Whether any listener would get connections to a further address.
fn listens_on_all_addresses(Config { mqtt, http, .. }: &Config) -> bool {
    let more = mqtt.listeners.iter().chain(&http.listeners).map(|listener| listener.listen);
    more.chain([mqtt.listen, http.listen]).any(|address| address.ip().is_unspecified())
}

impl Task {
    async fn run(self) {
        loop {
            let Err(error) = self.keep().await;
            self.report(Some(match error.kind() {
                io::ErrorKind::PermissionDenied => {
                    "the process needs the capabilities CAP_NET_ADMIN and CAP_NET_RAW; use the service of the package, or \
                     run `sudo setcap cap_net_admin,cap_net_raw+ep` on the program and restart it"
                        .to_owned()
                }
                _ => error.to_string(),
            }));
            self.plane.env.sleep(Backoff::QUICK.max).await;
        }
    }

    /// The node is a candidate, and may have the address, until this returns or is dropped.
    async fn keep(&self) -> io::Result<Infallible> {
        let env = &self.plane.env;
        let mut interface = env.net.interface_for(self.address)?;
        let (hardware, ip) = interface.own_addresses();
        let mut keeper = Keeper::new(Station { hardware, ip }, self.address);
        let mut offer = None;
        let mut next_tick = env.now();
        loop {
            let was_holding = keeper.is_holding();
            let mut effects = Vec::new();
            if env.now() < next_tick {
                let mut packet = [0; PACKET_BYTES];
                let Ok(bytes) = env.timeout(next_tick.since(env.now()), interface.receive(&mut packet)).await else {
                    continue;
                };
                keeper.heard(env.now(), &packet[..bytes?], &mut effects);
            } else {
                if !interface.is_connected()? {
                    return Err(io::Error::other("the interface in its network has no link"));
                }
                if self.plane.health.has_lost_its_site() {
                    return Err(io::Error::other("the node belongs to no site"));
                }
                let offer = offer.get_or_insert_with(|| self.plane.duties.offer(self.duty()));
                // While no node is ready, one still holds the address, so that the console can say why.
                offer.set_able(self.plane.health.health(env.now()).ready);
                let has_duty = offer.is_held();
                let has_majority = has_duty && self.mesh.has_majority().await.map_err(io::Error::other)?;
                keeper.tick(env.now(), Standing { has_duty, has_majority }, &mut effects);
                next_tick = env.now().after(address::TICK);
                self.report(keeper.rival().map(|rival| format!("the machine {} uses it", written(rival))));
            }
            carry_out(&mut *interface, effects)?;
            match (was_holding, keeper.is_holding()) {
                (false, true) => tracing::info!(address = %self.address, "this node holds the site's address"),
                (true, false) => tracing::info!(address = %self.address, "this node has released the site's address"),
                _ => {}
            }
        }
    }

    fn duty(&self) -> Duty {
        Duty::new(Duty::ADDRESS, &self.address.to_string())
    }

    fn report(&self, why: Option<String>) {
        let problem =
            why.map(|why| format!("this node cannot hold the site's address {} ({CODE}): {why}", self.address));
        let earlier = std::mem::replace(&mut *self.problem.lock(), problem.clone());
        if let Some(problem) = problem.filter(|problem| earlier.as_ref() != Some(problem)) {
            tracing::error!("{problem}");
        }
    }
}

fn carry_out(interface: &mut dyn Interface, effects: Vec<Effect>) -> io::Result<()> {
    for effect in effects {
        match effect {
            Effect::Hold => interface.hold(address::LEASE)?,
            Effect::Release => interface.release()?,
            Effect::Broadcast(packet) => {
                // A full queue drops packets, as the network may. The keeper repeats them.
                if let Err(error) = interface.broadcast(&packet) {
                    tracing::debug!(%error, "an ARP packet was not sent");
                }
            }
        }
    }
    Ok(())
}

/// As `ip link` shows it.
fn written(hardware: address::HardwareAddress) -> String {
    hardware.map(|byte| format!("{byte:02x}")).join(":")
}
