//! `millpond restore`.

use std::{path::PathBuf, process::ExitCode};

use millpond_core::time::Timestamp;
use millpond_node::backup::{self, manifest};

use crate::{
    commands::backup::{backup_told, folder, none, restore_told, with_bar},
    config, exit,
    world::World,
};

/// Restore a node from a backup into an empty directory
///
/// The restored node replaces the old one, which must not run any more. Its peers accept it, and it continues where they know more than the backup.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond restore /mnt/usb/edge-1 --data /var/lib/millpond
  millpond restore /mnt/usb/edge-1 --data test-copy --as-new")]
pub struct Args {
    /// Directory with backups, as `millpond backup` wrote it
    #[arg(value_name = "SOURCE")]
    source: PathBuf,
    /// Data directory to create
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Restore a copy that can run beside the original: it is not in the site of the original, has its own administrator's token, and sends no notifications or commands
    /// that the original still has to send
    #[arg(long)]
    as_new: bool,
    /// Name of the backup, as `millpond backup list` prints it. Default: the newest
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let folder = folder(&args.source)?;
    let names = backup::manifests(folder.as_ref()).map_err(|error| backup_told(&args.source, error))?;
    let name = args.backup.or_else(|| names.last().cloned()).ok_or_else(|| none(&args.source))?;
    let found = manifest::read(folder.as_ref(), &name).map_err(|error| backup_told(&args.source, error))?;
    let env = World::new(&args.data)?;
    let (to, as_new, at) = (env.disk.clone(), args.as_new, Timestamp::from_millis(found.at));
    let work = move |progress: &backup::Progress| backup::restore(folder.as_ref(), &found, &to, as_new, progress);
    let restored = with_bar(&env, "restoring", work).await?;
    let restored = restored.map_err(|error| restore_told(&args.source, &args.data, error))?;
    let data = args.data.display();
    eprintln!("Restored {} events from the backup of {at} to {data}.", restored.events);
    for file in &restored.configuration {
        eprintln!("The backup's configuration is in {data}/{file}.");
    }
    if as_new {
        eprintln!(
            "Next: start the copy with other ports: millpond edge --set node.data={data} --set mqtt.listen=127.0.0.1:0 --set http.listen=127.0.0.1:0"
        );
    } else {
        // A backup can have further files, such as certificates.
        let mut files = Vec::from_iter(restored.configuration.iter().map(|file| args.data.join(file)));
        files.sort_by_key(|file| file.extension().is_none_or(|extension| extension != "toml"));
        let loads = files.iter().find(|file| config::load(Some(file), &[]).is_ok());
        let file = loads.or(files.first().filter(|file| file.extension().is_some_and(|extension| extension == "toml")));
        let config = file.map(|file| format!(" --config {}", file.display())).unwrap_or_default();
        eprintln!(
            "Next: make sure that the old node does not run any more, then start this one: millpond edge{config} --set node.data={data}"
        );
    }
    Ok(exit::OK)
}
