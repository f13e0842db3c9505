//! A long outage on a small disk, with real nodes or in simulated time.

use anyhow::{Context, anyhow};
use millpond_core::{record::Class, time::Span};
use millpond_env::Env;
use millpond_sim::outage::{Gateway, Outage, Report};

use super::{CloudPlan, Name, cloud, drain::samples, until};
use crate::{bench::node::ChildNode, commands::sim::on_thread, world::World};

const DAY: Span = Span::from_secs(86_400);
/// Real nodes get the events far faster than devices would send them, so the sender waits for the summaries.
const WAITING_BYTES_MAX: f64 = 16e6;
const BLOCKS_PER_LOOK: usize = 60;

/// # Errors
/// When something is lost, or a wait for a node fails.
pub async fn run(env: &Env, plan: &CloudPlan) -> anyhow::Result<Report> {
    let outage = Outage::scaled(plan.outage);
    eprintln!("an outage of {}, with limits for a disk of {} MB", outage.length, outage.disk_bytes / 1_000_000);
    if plan.is_simulated {
        return on_thread(env, move || outage.simulate(&mut show)).await?.map_err(|why| anyhow!(why));
    }
    let mut rng = env.rng("bench/outage");
    let mill = Name::found(env, &mut rng, "mill");
    let (name, above, asks) = cloud(env, &mut rng, "", &[], &[&mill]).await?;
    let mut launch = mill.node_in(env, &mut rng, "north", &[], plan.data.clone())?;
    let data = launch.temporary.clone().or(launch.data.clone()).context("a directory")?;
    launch.config = Some(outage.config());
    launch.sets.push("site.replicas=0".to_owned());
    let node = ChildNode::start(env, launch).await?;
    let publishes = node.client(env, None)?;
    let mut gateway = Gateway::new(env.wall().saturating_sub(outage.length));
    let start = gateway.time();
    while gateway.time().since(start) < outage.length {
        for _ in 0..BLOCKS_PER_LOOK {
            if gateway.time().since(start) < outage.length {
                gateway.send(&publishes).await.map_err(|why| anyhow!(why))?;
            }
        }
        show(gateway.time().since(start));
        let most = WAITING_BYTES_MAX.min(outage.disk_bytes as f64 / 20.0);
        let waiting = async || samples(&publishes, "millpond_summaries_waiting_bytes").await;
        until(env, "summaries", async || Ok(waiting().await?.iter().all(|(_, bytes)| *bytes < most))).await?;
    }
    let trusted = name.trusted(&Class::ALL, vec![above.site().context("the cloud has no address")?.to_string()]);
    let world = World::new(&data.join("data"))?;
    let reconnect = async {
        millpond_cluster::identity::save_trusted(world.disk.as_ref(), &trusted).map_err(|error| error.to_string())
    };
    let report = outage.finish(env, [&publishes, &asks], &gateway, reconnect).await.map_err(|why| anyhow!(why))?;
    node.stop(env).await?;
    Ok(report)
}

fn show(passed: Span) {
    if passed.0 % DAY.0 == 0 {
        eprintln!("  day {}", passed.0 / DAY.0);
    }
}
