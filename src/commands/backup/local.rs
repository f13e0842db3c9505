//! Backs up a stopped node from its data directory.

use std::path::Path;

use millpond_actors::{STORE_FILE, stopped_journal};
use millpond_cluster::sites::{has_log, log_of};
use millpond_env::Env;
use millpond_node::backup::{self, BackupError, Last, Source};
use millpond_store::{OpenDevice, OpenError, Options, Reader, Store, read_only, with_log};

use super::{backup_told, folder, with_bar};
use crate::{
    exit::UserError,
    roles::edge::store_error,
    world::{World, os},
};

const SITES: &str = "sites";

/// The open journals of a stopped node.
pub struct Stopped {
    env: Env,
    stores: Vec<(String, Store)>,
}

impl Stopped {
    /// `None` when a node uses the directory.
    pub async fn open(data: &Path) -> anyhow::Result<Option<Stopped>> {
        let env = World::new(data)?;
        let disk = env.disk.clone();
        let open = move || -> Result<Vec<(String, Store)>, OpenError> {
            let mut paths = vec![STORE_FILE.to_owned()];
            for site in disk.list(SITES).map_err(OpenError::Device)? {
                let journals = disk.list(&format!("{SITES}/{site}")).unwrap_or_default().into_iter();
                paths.extend(
                    journals.filter(|name| name.ends_with(".redb")).map(|name| format!("{SITES}/{site}/{name}")),
                );
            }
            let open = |path: String| {
                let (disk, name) = (disk.clone(), path.clone());
                // After a crash, the newest commits are only in the log.
                let device: OpenDevice = if path == STORE_FILE {
                    stopped_journal(&disk)
                } else if has_log(disk.as_ref(), &path).map_err(OpenError::Device)? {
                    let log = (disk.clone(), log_of(&path));
                    with_log(Box::new(move || disk.open(&name)), Box::new(move || log.0.open(&log.1)))
                } else {
                    read_only(Box::new(move || disk.open(&name)))
                };
                Ok((path, Store::open(device, Options::default(), Default::default())?.0))
            };
            paths.into_iter().map(open).collect()
        };
        match env.unblock(open).await {
            Some(Ok(stores)) => Ok(Some(Stopped { env, stores })),
            Some(Err(OpenError::Device(error))) if error.kind() == std::io::ErrorKind::ResourceBusy => Ok(None),
            Some(Err(error)) => Err(store_error("cannot open the journal", error)),
            None => Err(UserError::new("this is a bug in millpond: opening the journal panicked").into()),
        }
    }

    pub async fn back_up(self, target: &Path, more: Vec<(String, Vec<u8>)>, keep: Option<u32>) -> anyhow::Result<Last> {
        let (folder, disk, now) = (folder(target)?, self.env.disk.clone(), self.env.wall());
        let journals: Vec<(String, Reader)> =
            self.stores.iter().map(|(path, store)| (path.clone(), store.reader())).collect();
        let (env, name) = (self.env.clone(), target.display().to_string());
        let work = move |progress: &backup::Progress| {
            // Its name is in the configuration, which a stopped node does not have.
            let node = backup::manifests(folder.as_ref())?;
            let node = node.last().and_then(|name| backup::manifest::read(folder.as_ref(), name).ok());
            let node = node.map_or_else(os::host_name, |manifest| manifest.node);
            let source = Source { node: &node, disk: disk.as_ref(), journals, more };
            let written = backup::write(&source, folder.as_ref(), now, keep.map(|keep| keep as usize), progress)?;
            let last = backup::last_of(&written, name);
            if let Err(error) = backup::save_last(&env, &last) {
                eprintln!("warning: the data directory does not show this backup: {error}");
            }
            Ok::<_, BackupError>(last)
        };
        let done = with_bar(&self.env, "backing up", work).await?;
        done.map_err(|error| backup_told(target, error))
    }
}
