//! `millpond update`.

use std::{
    io::Read,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result};
use bytes::Bytes;
use millpond_api::{firmware::signature::SigningKey, updates::Updates};
use millpond_client::http::escape;
use millpond_core::time::Span;
use millpond_firmware::program::{
    PROGRAM_BYTES_MAX,
    facts::Facts,
    signed_file::{self, Header},
};
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    firmware::upload,
    key_file, out,
    remote::{Remote, typed},
    table::{self, Column},
    table_file::input,
};
use crate::{
    exit::{self, Failure, UserError},
    world::os,
};

const PURPOSE: &str = "updates";

/// Bring a new version of Millpond to the nodes of a site, or of all sites of a cloud
///
/// A node takes part when its own file has the public key in `update.keys`. One site tries the version first, one node at a time. A node that works
/// worse with it returns to its previous program, and the rollout pauses.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond update key updates.key
  millpond update start amd64/millpond arm64/millpond --key updates.key
  millpond update sign millpond --key updates.key
  millpond update status")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Create a private key unless the file exists, and print its public key for `update.keys`
    Key {
        /// File of the private key
        file: PathBuf,
    },
    /// Write a signed file for `start` or for the console, and print its name; needs no network
    Sign {
        /// The program `millpond` of the new version
        program: PathBuf,
        /// File of the private key
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
        /// Default: millpond-VERSION-ARCHITECTURE.signed
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Store programs on a node without a rollout, for example the running version, so that the next one travels as a delta
    Add {
        #[command(flatten)]
        programs: Programs,
        #[command(flatten)]
        remote: Remote,
    },
    /// Store the programs of one version, and roll them out: on a cloud node to its sites, otherwise to the node's own site
    Start {
        #[command(flatten)]
        programs: Programs,
        #[command(flatten)]
        plan: Box<Plan>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Show the versions of the nodes, the rollouts, the nodes that have failed or are waited for, and the stored programs
    Status(Remote),
    /// Let no further node begin
    Pause(Chosen),
    /// Continue a paused rollout, without the sites at which it has failed
    Resume(Chosen),
    /// Return the nodes of a rollout to their previous programs
    Undo(Chosen),
    /// Delete the stored programs of a version; nodes that run it keep theirs
    Remove {
        /// The version, as `status` shows it
        version: String,
        #[command(flatten)]
        remote: Remote,
    },
}

#[derive(Debug, clap::Args)]
struct Programs {
    /// One for each architecture: a signed file, or with --key the program itself
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// File of the private key, which does not leave this machine
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
}

#[derive(Debug, clap::Args, Serialize)]
struct Plan {
    /// Taken from the programs.
    #[arg(skip)]
    version: String,
    /// The site that tries it first. Default: one that is connected
    #[arg(long, value_name = "SITE")]
    canary: Option<String>,
    /// Percentage of the nodes that have it after each further wave. Default: 5,25,100
    #[arg(long, value_delimiter = ',')]
    waves: Option<Vec<u8>>,
    /// How long each node tries it, at least 2m. Default: 10m
    #[arg(long, value_name = "DURATION")]
    trial: Option<Span>,
    /// How much longer a wave waits for its sites. Default: 1h
    #[arg(long, value_name = "DURATION")]
    patience: Option<Span>,
    /// Patterns of sites
    #[arg(long, value_delimiter = ',')]
    sites: Option<Vec<String>>,
    /// Tenant of the sites. Default: `default`
    #[arg(long)]
    tenant: Option<String>,
}

#[derive(Debug, clap::Args)]
struct Chosen {
    /// ID of the rollout, as `status` shows it. Default: the newest
    id: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

const PROGRAMS: &[Column] = &[Column("TYPE", "type"), Column("VERSION", "version"), Column("BYTES", "size")];
const VERSIONS: &[Column] = &[Column("VERSION", "version"), Column("NODES", "nodes")];
const ROLLOUTS: &[Column] = &[
    Column("ID", "id"),
    Column("VERSION", "version"),
    Column("PHASE", "phase"),
    Column("PAUSED", "paused"),
    Column("WAVE", "wave"),
    Column("OF", "waves"),
    Column("CANARY", "canary"),
    Column("WAITING", "steps.waiting"),
    Column("ON TRIAL", "steps.running"),
    Column("HEALTHY", "steps.healthy"),
    Column("FAILED", "steps.failed"),
    Column("WHY", "why"),
];
const NODES: &[Column] = &[
    Column("NODE", "node"),
    Column("SITE", "site"),
    Column("VERSION", "version"),
    Column("STEP", "step"),
    Column("REASON", "reason"),
];

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.what {
        What::Key { file } => out(SigningKey::new(&key_file::read_or_create(&file, PURPOSE)?).public() + "\n")?,
        What::Sign { program, key, out: target } => {
            let (header, content) = read(&program, Some(&key))?;
            let architecture = header.signed.device_type.rsplit('.').next().unwrap_or_default();
            let target =
                target.unwrap_or_else(|| format!("millpond-{}-{architecture}.signed", header.signed.version).into());
            let written = os::write(&target, &signed_file::join(&header, &content));
            written.with_context(|| format!("cannot write {}", target.display()))?;
            out(format!("{}\n", target.display()))?;
        }
        What::Add { programs, remote } => {
            let added = add(&remote, programs.read()?).await?;
            table::answer(remote.json, PROGRAMS, &added)?;
        }
        What::Start { programs, plan, remote } => {
            let programs = programs.read()?;
            let update = json!(Plan { version: one_version(&programs)?, ..*plan });
            add(&remote, programs).await?;
            table::answer(remote.json, ROLLOUTS, &[remote.post("/v1/updates", &update).await?])?;
            eprintln!("`millpond update status` shows its progress.");
        }
        What::Status(remote) => status(&remote).await?,
        What::Pause(chosen) => chosen.steer("pause").await?,
        What::Resume(chosen) => chosen.steer("resume").await?,
        What::Undo(chosen) => chosen.steer("undo").await?,
        What::Remove { version, remote } => remove(&remote, &version).await?,
    }
    Ok(exit::OK)
}

impl Programs {
    fn read(&self) -> Result<Vec<(Header, Bytes)>> {
        self.files.iter().map(|file| read(file, self.key.as_deref())).collect()
    }
}

impl Chosen {
    async fn steer(self, action: &str) -> Result<()> {
        let Chosen { id, remote } = self;
        let id = match id {
            Some(id) => id,
            None => {
                let Updates { rollouts, .. } = remote.get_typed("/v1/updates").await?;
                let missing = || UserError::new("there is no rollout").hint("`millpond update start` begins one");
                rollouts.into_iter().next().ok_or_else(missing)?.id
            }
        };
        let rollout = remote.ask("POST", &format!("/v1/updates/{}/{action}", escape(&id)), None).await?;
        table::answer(remote.json, ROLLOUTS, &[rollout]).map(drop)
    }
}

/// Signs a program, or takes a signed file apart.
fn read(path: &Path, key: Option<&Path>) -> Result<(Header, Bytes)> {
    let bad = |problem: &str| UserError::new(format!("{}: {problem}", path.display())).failure(Failure::BadInput);
    if os::size_of(path) > Some(PROGRAM_BYTES_MAX) {
        return Err(bad("a program has at most 256 MiB").into());
    }
    let mut content = Vec::new();
    input(path)?.take(PROGRAM_BYTES_MAX).read_to_end(&mut content)?;
    let content = Bytes::from(content);
    let signed = signed_file::split(&content);
    let program = signed.as_ref().map_or(content.clone(), |(_, program)| content.slice_ref(program));
    let facts = Facts::of(&program)
        .map_err(|problem| bad(problem).hint("take the file `millpond` from the archive of a release"))?;
    match (key, signed) {
        (Some(key), _) => {
            Ok((Header::sign(&program, &facts, &SigningKey::new(&key_file::read(key, PURPOSE)?)), program))
        }
        (None, Some((header, _))) => Ok((header, program)),
        (None, None) => {
            Err(bad("it is not signed").hint("add --key FILE, or run `millpond update sign` where the key is").into())
        }
    }
}

fn one_version(programs: &[(Header, Bytes)]) -> Result<String> {
    let mut versions = Vec::from_iter(programs.iter().map(|(header, _)| header.signed.version.as_str()));
    versions.dedup();
    match versions[..] {
        [version] => Ok(version.to_owned()),
        _ => Err(UserError::new(format!("the programs have different versions: {}", versions.join(", ")))
            .failure(Failure::BadInput)
            .into()),
    }
}

async fn add(remote: &Remote, programs: Vec<(Header, Bytes)>) -> Result<Vec<Value>> {
    let mut added = Vec::new();
    for (Header { signed, public_key }, content) in programs {
        added.push(upload(remote, &signed, &public_key, content).await?);
    }
    Ok(added)
}

async fn remove(remote: &Remote, version: &str) -> Result<()> {
    let Updates { programs, .. } = remote.get_typed("/v1/updates").await?;
    let mut removed = Vec::new();
    for program in programs.iter().filter(|program| program.version == version) {
        let path = format!("/v1/ota/images/{}/{}", escape(&program.image_type), escape(version));
        removed.push(remote.ask("DELETE", &path, None).await?);
    }
    if removed.is_empty() {
        let told = UserError::new(format!("no program of version {version} is stored")).failure(Failure::BadInput);
        return Err(told.hint("`millpond update status` shows the stored ones").into());
    }
    table::answer(remote.json, PROGRAMS, &removed).map(drop)
}

async fn status(remote: &Remote) -> Result<()> {
    let updates = remote.get("/v1/updates").await?;
    if remote.json {
        return table::print_json(&[updates]);
    }
    let Updates { programs, rollouts, versions, refusing } = typed(&updates)?;
    let versions =
        Vec::from_iter(versions.iter().map(|(version, nodes)| json!({ "version": version, "nodes": nodes })));
    if versions.is_empty() {
        eprintln!("No node updates itself. One does when its file has `update.keys`; see `millpond update key`.");
    }
    let nodes = table::rows(rollouts.iter().take(1).flat_map(|newest| &newest.nodes).chain(&refusing));
    let tables =
        [(VERSIONS, versions), (ROLLOUTS, table::rows(&rollouts)), (NODES, nodes), (PROGRAMS, table::rows(&programs))];
    let shown = tables.into_iter().filter(|(_, items)| !items.is_empty());
    out(Vec::from_iter(shown.map(|(columns, items)| table::render(columns, &items))).join("\n"))
}
