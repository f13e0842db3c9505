//! `millpond backup`.

mod local;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use indicatif::{ProgressBar, ProgressStyle};
use millpond_actors::STORE_FILE;
use millpond_api::backup::{BackupState, NewBackup};
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Disk, Env};
use millpond_node::backup::{self, BackupError, Last, Progress, RestoreError, manifest};

use crate::{
    commands::{out, places::Places, remote::Remote, sim::words},
    exit::{self, Failure, UserError},
    world::{World, os},
};

const LOOK_AGAIN: Span = Span::from_millis(300);

/// Back up a node to a directory, while it runs or while it is stopped
///
/// The directory gets everything that a replacement needs: the journal, the state, the node's identity and its tokens. A later backup to the same
/// directory writes only what is new. `millpond restore` builds a node from it.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:
  millpond backup /mnt/usb/edge-1 --config /etc/millpond/edge.toml
  millpond backup /mnt/usb/edge-1 --keep 7
  millpond backup list /mnt/usb/edge-1
  millpond backup verify /mnt/usb/edge-1
  millpond restore /mnt/usb/edge-1 --data /var/lib/millpond"
)]
pub struct Args {
    #[command(subcommand)]
    what: Option<What>,
    /// Directory on the machine of the node, for the backups of this node only
    #[arg(value_name = "TARGET", required = true)]
    target: Option<PathBuf>,
    /// Configuration file to add to the backup; may be repeated, for example for certificates
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    /// Number of backups to keep in the directory; the oldest others are deleted. Default: all
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Read all backups in a directory and compare their hashes; the exit code is 65 if something is damaged
    Verify {
        #[arg(value_name = "TARGET")]
        target: PathBuf,
    },
    /// List the backups in a directory, oldest first
    List {
        #[arg(value_name = "TARGET")]
        target: PathBuf,
    },
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match (args.what, args.target) {
        (Some(What::Verify { target }), _) => verify(&target).await,
        (Some(What::List { target }), _) => list(&target),
        (None, Some(target)) => back_up(&args.remote, &target, &args.config, args.keep).await,
        // clap requires one of them.
        (None, None) => Ok(exit::FAILED),
    }
}

async fn back_up(remote: &Remote, target: &Path, config: &[PathBuf], keep: Option<u32>) -> anyhow::Result<ExitCode> {
    let mut files = Vec::new();
    for path in config {
        let content = os::read(path).map_err(|error| {
            UserError::new(format!("cannot read {}", path.display())).failure(Failure::NoInput).because(error)
        })?;
        files.push((path.file_name().unwrap_or_default().to_string_lossy().into_owned(), content));
    }
    let target = std::path::absolute(target)?;
    os::create_private_dir_in(&target).map_err(|error| unusable(&target, error))?;
    let stopped = match data_of(&remote.data).filter(|_| !remote.is_named()) {
        Some(data) => local::Stopped::open(&data).await?,
        None => None,
    };
    let last = match stopped {
        Some(node) => node.back_up(&target, files, keep).await?,
        None => ask(remote, &target, files, keep).await?,
    };
    if remote.json {
        out(serde_json::to_string(&last)? + "\n")?;
        return Ok(exit::OK);
    }
    let (size, new) = (words::bytes(last.bytes), words::bytes(last.new_bytes));
    out(format!("{}  {} events, {size}, of which {new} are new\n", last.name, last.events))?;
    eprintln!("The backup contains the node's keys: protect {} like the node itself.", target.display());
    Ok(exit::OK)
}

/// The data directory of a node on this machine, if there is one.
pub fn data_of(data: &Path) -> Option<PathBuf> {
    let others = Places::of_user().into_iter().chain([Places::of_system()]).map(|places| places.data);
    [data.to_owned()].into_iter().chain(others).find(|data| data.join(STORE_FILE).is_file())
}

/// Requests a backup from the running node, and shows its progress.
async fn ask(remote: &Remote, target: &Path, files: Vec<(String, Vec<u8>)>, keep: Option<u32>) -> anyhow::Result<Last> {
    let text = |(name, content): (String, Vec<u8>)| {
        let text = String::from_utf8(content)
            .map_err(|_| UserError::new(format!("{name} is not UTF-8")).failure(Failure::BadInput));
        text.map(|text| (name, text))
    };
    let files = files.into_iter().map(text).collect::<Result<_, _>>()?;
    let wanted = NewBackup { target: target.display().to_string(), keep, files };
    let mut state: BackupState =
        serde_json::from_value(remote.post("/v1/backup", &serde_json::to_value(wanted)?).await?)?;
    let (env, bar) = (World::client(), bar("backing up"));
    while state.running {
        bar.set_length(state.total_bytes);
        bar.set_position(state.done_bytes);
        env.sleep(LOOK_AGAIN).await;
        state = serde_json::from_value(remote.get("/v1/backup").await?)?;
    }
    bar.finish_and_clear();
    match (state.error, state.last) {
        (None, Some(last)) => Ok(last),
        (error, _) => {
            let told = UserError::new(format!("the node could not back up to {}", target.display()));
            let told = told.because(anyhow::Error::msg(error.unwrap_or_else(|| "it was interrupted".to_owned())));
            Err(told.hint("the node's user must be able to write there; see docs/operations/backup.md").into())
        }
    }
}

pub fn bar(what: &'static str) -> ProgressBar {
    let bar = ProgressBar::new(0).with_message(what);
    if let Ok(style) = ProgressStyle::with_template("{msg} {wide_bar} {bytes} of {total_bytes}, {eta} left") {
        bar.set_style(style);
    }
    bar
}

/// Runs long work off the executor while a bar on stderr shows its progress.
pub async fn with_bar<T: Send + 'static>(
    env: &Env,
    what: &'static str,
    work: impl FnOnce(&Progress) -> T + Send + 'static,
) -> anyhow::Result<T> {
    let (bar, progress) = (bar(what), Arc::new(Progress::default()));
    let (of_work, mut done) = (
        progress.clone(),
        Box::pin(env.unblock({
            let progress = progress.clone();
            move || work(&progress)
        })),
    );
    let finished = loop {
        if let Ok(finished) = env.timeout(LOOK_AGAIN, &mut done).await {
            break finished;
        }
        bar.set_length(of_work.total());
        bar.set_position(of_work.done());
    };
    bar.finish_and_clear();
    finished.ok_or_else(|| UserError::new("this is a bug in millpond: the operation panicked").into())
}

/// A directory with backups.
pub fn folder(target: &Path) -> anyhow::Result<Arc<dyn Disk>> {
    let disk = World::client().disk;
    let folder = disk.elsewhere(&target.display().to_string());
    folder.map_err(|error| unusable(target, error))
}

async fn verify(target: &Path) -> anyhow::Result<ExitCode> {
    let folder = folder(target)?;
    let checked =
        with_bar(&World::client(), "reading", move |progress| backup::verify(folder.as_ref(), progress)).await?;
    let checked = checked.map_err(|error| backup_told(target, error))?;
    if checked.backups == 0 {
        return Err(none(target));
    }
    let mut text = format!("{} backups, {} files, {}\n", checked.backups, checked.pieces, words::bytes(checked.bytes));
    for (file, backups) in &checked.damaged {
        text.push_str(&format!("damaged    {file}, part of {}\n", backups.join(", ")));
    }
    text.push_str(if checked.damaged.is_empty() { "sound\n" } else { "not sound\n" });
    out(text)?;
    if checked.damaged.is_empty() {
        return Ok(exit::OK);
    }
    let told = UserError::new("the backups are damaged").failure(Failure::BadInput);
    Err(told
        .hint("delete the damaged files and make a new backup; it contains everything that the node still has")
        .into())
}

fn list(target: &Path) -> anyhow::Result<ExitCode> {
    let folder = folder(target)?;
    let names = backup::manifests(folder.as_ref()).map_err(|error| backup_told(target, error))?;
    if names.is_empty() {
        return Err(none(target));
    }
    let mut text = String::new();
    for name in names {
        match manifest::read(folder.as_ref(), &name) {
            Ok(manifest) => {
                let (at, size) = (Timestamp::from_millis(manifest.at), words::bytes(manifest.bytes()));
                text.push_str(&format!("{name}  {at}  node {}  {} events, {size}\n", manifest.node, manifest.events()));
            }
            Err(error) => text.push_str(&format!("{name}  {error}\n")),
        }
    }
    out(text)?;
    Ok(exit::OK)
}

pub fn none(target: &Path) -> anyhow::Error {
    let told = UserError::new(format!("there is no backup in {}", target.display())).failure(Failure::NoInput);
    told.hint("make one with `millpond backup TARGET`").into()
}

fn unusable(target: &Path, error: std::io::Error) -> anyhow::Error {
    let told = UserError::new(format!("cannot use the backup directory {}", target.display()));
    told.failure(Failure::NoInput).because(error).into()
}

pub fn backup_told(target: &Path, error: BackupError) -> anyhow::Error {
    let told = UserError::new(format!("the backup in {} failed", target.display()));
    let told = match &error {
        BackupError::InUse => told.failure(Failure::InUse).hint("wait until the other backup is complete"),
        BackupError::Full { .. } => told.code("MP0401").hint("free some space, or keep fewer backups with --keep"),
        BackupError::OtherNode { .. } => told.failure(Failure::BadInput).hint("use another directory for each node"),
        BackupError::Journal(_) => told
            .code("MP0402")
            .failure(Failure::BadInput)
            .hint("`millpond journal verify DATA_DIR` shows what is damaged"),
        BackupError::Damaged { .. } => {
            told.failure(Failure::BadInput).hint("choose an earlier one: `millpond backup list TARGET`")
        }
        BackupError::Target(_) | BackupError::File { .. } => told.code("MP0405"),
    };
    told.because(error).into()
}

pub fn restore_told(source: &Path, data: &Path, error: RestoreError) -> anyhow::Error {
    if let RestoreError::Backup(error) = error {
        return backup_told(source, error);
    }
    let told = UserError::new(format!("nothing was restored to {}", data.display()));
    let told = match &error {
        RestoreError::NotEmpty { .. } => {
            told.failure(Failure::BadInput).hint("name a new directory with --data, or move the old one away")
        }
        RestoreError::Piece { .. } | RestoreError::Journal { .. } => told
            .failure(Failure::BadInput)
            .hint("`millpond backup verify SOURCE` shows which backups are sound; choose one with --backup"),
        _ => told.code("MP0405"),
    };
    told.because(error).into()
}
