//! What a cloud costs with ten times the files, ten times the reports of a twin, and ten times the sites of a cell.

use std::sync::{Arc, atomic::Ordering};

use anyhow::{Context, Result, ensure};
use millpond_core::{
    batch::BatchBuilder,
    ids::{Incarnation, Origin, RecordId, Seq},
    record::Class,
    time::{Span, Timestamp},
    value::Value,
    window::WindowSpec,
};
use millpond_env::Env;
use millpond_lake::{Lake, Options, Piece, Taken};
use millpond_query::{DEFAULT_TENANT, Query};
use tokio_util::sync::CancellationToken;

use super::{
    CloudPlan, Name, cloud,
    drain::sent_bytes,
    light_site::{Content, LightSite},
    report::Growth,
    sites::all_deliver,
    until,
};
use crate::{
    bench::{
        node::{ChildNode, DataDir, Launch, Role},
        process,
    },
    world::os,
};

/// The kernel counts processor time in steps of 10 ms, so short work is repeated.
const STARTS: u64 = 20;
const COMMITS: u64 = 60;
const QUERIES: u64 = 200;

const DAY: Span = Span::from_secs(86_400);
const WINDOW: &str = "name = \"all\"\nsize = \"10s\"\nby = \"site\"\n";
const SIZE: Span = Span::from_secs(10);
/// The sites close their panes within this time of each other.
const SPREAD: Span = Span::from_secs(3);

/// By what was measured.
type Costs = Vec<(&'static str, u64)>;

/// All sizes follow from the number of sites.
///
/// # Errors
/// When a node fails, or a total or a twin is wrong.
pub async fn run(env: &Env, plan: &CloudPlan) -> Result<Vec<Growth>> {
    let sites = u64::from(plan.sites.unwrap_or(100));
    let panes = (plan.duration.unwrap_or(Span::from_secs(60)).0 / SIZE.0).max(1);
    let mut all = tenfold("files", 20 * sites, async |files| of_files(env, files, 4 * sites).await).await?;
    all.extend(tenfold("reports", 20 * sites, async |reports| of_reports(env, reports).await).await?);
    all.extend(tenfold("sites", sites, async |sites| of_sites(env, sites, panes).await).await?);
    Ok(all)
}

async fn tenfold(grows: &'static str, from: u64, measure: impl AsyncFn(u64) -> Result<Costs>) -> Result<Vec<Growth>> {
    eprintln!("measuring with {from} {grows}");
    let few = measure(from).await?;
    eprintln!("measuring with {} {grows}", 10 * from);
    let many = measure(10 * from).await?;
    let row = |((measured, before), (_, after))| Growth { grows, from, measured, before, after };
    Ok(few.into_iter().zip(many).map(row).collect())
}

#[derive(Clone, Copy, Default)]
struct Cost {
    cpu_us: u64,
    bytes: u64,
}

impl Cost {
    fn of_process(pid: u32) -> Result<Cost> {
        Ok(Cost { cpu_us: process::usage(pid)?.cpu_ns / 1000, bytes: process::transferred_bytes(pid)? })
    }

    /// Of work in this process.
    async fn of_each(count: u64, work: impl AsyncFn() -> Result<()>) -> Result<Cost> {
        let before = Cost::of_process(std::process::id())?;
        for _ in 0..count {
            work().await?;
        }
        let after = Cost::of_process(std::process::id())?;
        Ok(Cost { cpu_us: (after.cpu_us - before.cpu_us) / count, bytes: (after.bytes - before.bytes) / count })
    }

    /// After a crash, until the node is ready.
    async fn of_start(env: &Env, node: &mut ChildNode) -> Result<Cost> {
        let mut mean = Cost::default();
        for _ in 0..STARTS {
            node.restart(env).await?;
            let cost = Cost::of_process(node.pid())?;
            mean.cpu_us += cost.cpu_us / STARTS;
            mean.bytes += cost.bytes / STARTS;
        }
        Ok(mean)
    }
}

/// Commits so many files of one day. Each has a metric of its own, and `level` in another unit, which keeps it apart from the others.
async fn add_files(lake: &Lake, time: Timestamp, files: u64) -> Result<()> {
    let first = lake.newest().rows() + 1;
    let taken = Taken {
        site: "mill".into(),
        origin: Origin::default(),
        incarnation: Incarnation(1),
        first,
        last: first + files - 1,
    };
    let mut pieces = Vec::new();
    for number in 0..files {
        let mut builder = BatchBuilder::default();
        builder.begin("press");
        builder.time(time);
        builder.cell(&format!("m{number}"), Value::F64(1.5));
        builder.cell_in("level", Value::F64(1.5), &format!("u{number}"));
        builder.end();
        let record = RecordId { origin: taken.origin, incarnation: taken.incarnation, seq: Seq(first + number) };
        let batch = builder.finish().pop().context("a batch")?;
        pieces.push(Piece {
            tenant: DEFAULT_TENANT.into(),
            site: taken.site.clone(),
            record,
            batch,
            left_out: Default::default(),
        });
    }
    lake.append(&pieces, &[taken], time.as_millis()).await?;
    Ok(lake.publish().await?)
}

async fn of_files(env: &Env, files: u64, each_day: u64) -> Result<Costs> {
    let folder = DataDir::new(None)?;
    let store = millpond_lake::folder(&folder.path)?;
    let options = Options { location: folder.path.display().to_string(), ..Options::default() };
    let lake = Lake::open(store.clone(), options.clone()).await?;
    let now = env.wall();
    for back in (1..=files / each_day).rev() {
        add_files(&lake, now.saturating_sub(Span(DAY.0 * back as i64)), each_day).await?;
    }
    ensure!(lake.newest().files() == files, "the archive has {} files", lake.newest().files());
    let commit = Cost::of_each(COMMITS, async || add_files(&lake, now, 1).await).await?;

    let start = Timestamp(now.0 - now.0 % DAY.0 - DAY.0);
    let yesterday = Query::of("press", "m0", start..start.saturating_add(DAY));
    let search = async || {
        // A new handle has nothing in its caches.
        let found = Lake::unread(store.clone(), options.clone())
            .search(&lake.newest(), DEFAULT_TENANT, None, &yesterday)
            .await?;
        ensure!(!found.is_empty(), "the query finds nothing");
        Ok(())
    };
    let query = Cost::of_each(QUERIES, search).await?;

    let config = format!("cloud.lake = {0:?}\ncloud.iceberg.location = {0:?}", options.location);
    let (_, mut node, _) = cloud(env, &mut env.rng("bench/files"), &config, &[], &[]).await?;
    let start = Cost::of_start(env, &mut node).await?;
    Ok(vec![
        ("bytes of a commit", commit.bytes),
        ("CPU of a commit in µs", commit.cpu_us),
        ("bytes of a day's query", query.bytes),
        ("CPU of a day's query in µs", query.cpu_us),
        ("bytes of a start", start.bytes),
        ("CPU of a start in µs", start.cpu_us),
    ])
}

async fn of_reports(env: &Env, reports: u64) -> Result<Costs> {
    let mut rng = env.rng("bench/reports");
    let mill = Name::found(env, &mut rng, "mill");
    let name = Name::found(env, &mut rng, "cloud");
    let folder = DataDir::new(None)?;
    let launch = name.node_in(env, &mut rng, "cloud", &[mill.trusted(&[], Vec::new())], Some(folder.path.clone()))?;
    let config = Some("cloud = { hot = \"2s\", archive_every = \"1s\" }".to_owned());
    let mut node = ChildNode::start(env, Launch { role: Role::Cloud, config, ..launch }).await?;

    let stop = CancellationToken::new();
    let site = LightSite::new(env, &mill.site, mill.transport(env, &mut rng, &name).await?, Content::Report);
    let site = LightSite { end: reports.into(), ..site }.start(node.site().context("the cloud has no address")?, &stop);
    let guard = stop.drop_guard();
    until(env, "the reports", async || Ok(site.acknowledged.load(Ordering::Relaxed) == reports)).await?;
    env.sleep(Span::from_secs(6)).await;
    drop(guard);

    let replicas = os::files_below(&folder.path.join("data").join(millpond_cluster::OTHER_SITES_FOLDER))?;
    let disk = replicas.iter().filter_map(|path| os::size_of(path)).sum();
    let start = Cost::of_start(env, &mut node).await?;
    let twin = node.client(env, None)?.get("/v1/devices/press/twin").await?;
    ensure!(twin["reported"]["strokes"] == reports, "after {reports} reports, the twin is {twin}");
    Ok(vec![("CPU of a start in µs", start.cpu_us), ("bytes of the replica after `hot`", disk)])
}

async fn of_sites(env: &Env, count: u64, panes: i64) -> Result<Costs> {
    let mut rng = env.rng("bench/cell");
    let config = format!("[[windows]]\n{WINDOW}");
    let name = Name::found(env, &mut rng, "cloud");
    let name_above = Name::found(env, &mut rng, "world");
    let launch = name_above.node(env, &mut rng, "world", &[name.trusted(&[], Vec::new())])?;
    let above = ChildNode::start(env, Launch { role: Role::Cloud, config: Some(config.clone()), ..launch }).await?;
    let client_above = above.client(env, None)?;
    let names = Vec::from_iter((0..count).map(|number| Name::found(env, &mut rng, &format!("site-{number}"))));
    let mut trusts = Vec::from_iter(names.iter().map(|site| site.trusted(&[], Vec::new())));
    trusts.push(name_above.trusted(&Class::ALL, vec![above.site().context("the cloud has no address")?.to_string()]));
    let launch = name.node(env, &mut rng, "cell", &trusts)?;
    let cell = ChildNode::start(env, Launch { role: Role::Cloud, config: Some(config), ..launch }).await?;

    let stop = CancellationToken::new();
    let _guard = stop.clone().drop_guard();
    let spec = Arc::new(millpond_core::toml_text::parse::<WindowSpec>(WINDOW)?);
    let last_end = || Timestamp(env.wall().0 - env.wall().0 % SIZE.0);
    let mut sites = Vec::new();
    for (number, site) in (0..).zip(&names) {
        let site =
            LightSite::new(env, &site.site, site.transport(env, &mut rng, &name).await?, Content::Pane(spec.clone()));
        let begun = last_end().saturating_add(Span(SPREAD.0 * number / count as i64));
        sites.push(LightSite { begun, ..site }.start(cell.site().context("the cell has no address")?, &stop));
    }
    all_deliver(env, &sites).await?;

    // From just before the end of one pane to just before that of another.
    env.sleep(last_end().saturating_add(Span(2 * SIZE.0 - SIZE.0 / 20)).since(env.wall())).await;
    let client = cell.client(env, None)?;
    let (_, before) = sent_bytes(&client).await?;
    env.sleep(Span(SIZE.0 * panes)).await;
    let (_, after) = sent_bytes(&client).await?;
    let path = format!("/v1/windows/all?limit=1&end={}", last_end().as_millis());
    let has_all = async || Ok(client_above.get(&path).await?["panes"][0]["metrics"]["temperature"]["count"] == count);
    until(env, "the total in the cloud above", has_all).await?;
    Ok(vec![("bytes sent upward for a pane", (after - before) / panes as u64)])
}
