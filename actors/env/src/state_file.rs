//! Small files in the data directory that hold one value, and are replaced as a whole.
//!
//! Invariants
//! 1. A file that cannot be decoded moves to [`DAMAGED_FOLDER`], under a name that no other file there has.
//! 2. A file that could not be read, or not be moved, is not replaced until a read succeeds.
//! 3. [`Env::state_file_problems`] reports both. It reports the first also after a restart, until the operator deletes
//!    the moved file.

use std::{collections::BTreeMap, io, marker::PhantomData, sync::Arc};

use millpond_core::{erased::Erased, record};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};

use crate::Env;

/// The first damaged `sinks/erp` becomes `sinks+erp.1` in this folder of the data directory.
pub const DAMAGED_FOLDER: &str = "damaged";

#[derive(Clone, Copy, Debug)]
pub enum Encoding {
    Json,
    /// With line breaks and indentation.
    PrettyJson,
    MessagePack,
}

#[derive(Debug, thiserror::Error)]
pub enum StateFileError {
    /// The file was set aside, now or earlier, and there is no new one.
    #[error("{0} is damaged, and was moved to the folder `{DAMAGED_FOLDER}`")]
    Damaged(String),
    /// The file is unchanged.
    #[error("cannot {action} {path}: {cause}")]
    Disk { action: &'static str, path: String, cause: io::Error },
}

/// A file with a value of the type `T`.
#[derive(Debug)]
pub struct StateFile<T> {
    pub(crate) env: Env,
    pub(crate) path: String,
    encoding: Encoding,
    content: PhantomData<fn(T) -> T>,
}

impl<T: Serialize + DeserializeOwned + Send + 'static> StateFile<T> {
    pub fn new(env: &Env, path: impl Into<String>, encoding: Encoding) -> StateFile<T> {
        StateFile { env: env.clone(), path: path.into(), encoding, content: PhantomData }
    }

    /// `None` when the file is missing or damaged. Blocks.
    pub fn read(&self) -> Result<Option<T>, StateFileError> {
        let read = self.read_or_set_aside();
        let mut faults = self.env.state_files.0.lock();
        match &read {
            Ok(_) => faults.unreadable.remove(&self.path),
            Err(error) => faults.unreadable.insert(self.path.clone(), error.to_string()),
        };
        read.map_err(|cause| self.failed("read", cause))
    }

    /// Like [`read`](Self::read), off the executor.
    pub async fn load(&self) -> Result<Option<T>, StateFileError> {
        self.unblock("read", StateFile::read).await
    }

    /// Like [`load`](Self::load), for a file without which its owner must not start from nothing.
    ///
    /// # Errors
    /// Also [`StateFileError::Damaged`], until the operator restores the file or deletes the damaged one.
    pub async fn load_intact(&self) -> Result<Option<T>, StateFileError> {
        self.unblock("read", |file| match file.read()? {
            None if file.last_set_aside().map_err(|cause| file.failed("read", cause))?.is_some() => {
                Err(StateFileError::Damaged(file.path.clone()))
            }
            value => Ok(value),
        })
        .await
    }

    /// The value is durable on return. Blocks.
    pub fn write(&self, value: &T) -> Result<(), StateFileError> {
        if self.env.state_files.0.lock().unreadable.contains_key(&self.path) {
            return Err(self.failed("write", io::Error::other("its present content could not be read")));
        }
        let content = match self.encoding {
            Encoding::Json => serde_json::to_vec(value),
            Encoding::PrettyJson => serde_json::to_vec_pretty(value),
            Encoding::MessagePack => Ok(record::encode(value)),
        };
        let written = content.map_err(io::Error::from).and_then(|content| self.env.disk.write(&self.path, &content));
        written.map_err(|cause| self.failed("write", cause))
    }

    /// Like [`write`](Self::write), off the executor.
    pub async fn save(&self, value: T) -> Result<(), StateFileError> {
        self.unblock("write", move |file| file.write(&value)).await
    }

    fn read_or_set_aside(&self) -> io::Result<Option<T>> {
        let Some(content) = self.env.disk.read(&self.path)? else { return Ok(None) };
        let decoded = match self.encoding {
            Encoding::Json | Encoding::PrettyJson => {
                serde_json::from_slice(&content).map(Erased::into_inner).map_err(|error| error.to_string())
            }
            Encoding::MessagePack => record::decode(&content).map_err(|error| error.to_string()),
        };
        let Err(error) = decoded else { return Ok(decoded.ok()) };
        let number = self.last_set_aside()?.map_or(1, |last| last.saturating_add(1));
        let moved_to = format!("{DAMAGED_FOLDER}/{}.{number}", self.path.replace('/', "+"));
        self.env.disk.rename(&self.path, &moved_to)?;
        self.env.state_files.0.lock().moves += 1;
        tracing::error!(file = self.path, moved_to, error, "a state file is damaged and was set aside");
        Ok(None)
    }

    /// The highest number among the damaged versions of this file.
    fn last_set_aside(&self) -> io::Result<Option<u64>> {
        let names = self.env.disk.list(DAMAGED_FOLDER)?;
        let versions = names.iter().filter_map(|name| origin_of(name));
        Ok(versions.filter(|(path, _)| *path == self.path).map(|(_, number)| number).max())
    }

    async fn unblock<R: Send + 'static>(
        &self,
        action: &'static str,
        job: impl FnOnce(&StateFile<T>) -> Result<R, StateFileError> + Send + 'static,
    ) -> Result<R, StateFileError> {
        let file = StateFile::new(&self.env, &self.path, self.encoding);
        let done = self.env.unblock(move || job(&file)).await;
        done.unwrap_or_else(|| Err(self.failed(action, io::ErrorKind::Interrupted.into())))
    }

    fn failed(&self, action: &'static str, cause: io::Error) -> StateFileError {
        StateFileError::Disk { action, path: self.path.clone(), cause }
    }
}

/// The path and the number of a file in [`DAMAGED_FOLDER`].
fn origin_of(name: &str) -> Option<(String, u64)> {
    let (path, number) = name.rsplit_once('.')?;
    Some((path.replace('+', "/"), number.parse().ok()?))
}

/// What a node knows about the faults of its state files.
#[derive(Clone, Debug, Default)]
pub struct StateFiles(Arc<Mutex<Faults>>);

#[derive(Debug, Default)]
struct Faults {
    /// The error of the last read, by path.
    unreadable: BTreeMap<String, String>,
    /// Number of files that were set aside since the start.
    moves: u64,
    /// The value of `moves` when the folder was last found empty. While both are equal, health needs no disk.
    empty_at: Option<u64>,
}

impl Env {
    /// The reasons for health, each with a hint.
    pub async fn state_file_problems(&self) -> Vec<String> {
        let unreadable = |(path, error)| format!("cannot read {path} ({error}): fix that, and restart the node");
        let (mut problems, moves) = {
            let faults = self.state_files.0.lock();
            let problems = Vec::from_iter(faults.unreadable.iter().map(unreadable));
            if faults.empty_at == Some(faults.moves) {
                return problems;
            }
            (problems, faults.moves)
        };
        let disk = self.disk.clone();
        match self.unblock(move || disk.list(DAMAGED_FOLDER)).await {
            Some(Ok(names)) if names.is_empty() => self.state_files.0.lock().empty_at = Some(moves),
            Some(Ok(names)) => problems.extend(names.iter().filter_map(|name| {
                Some(format!(
                    "{} is damaged, and was moved to {DAMAGED_FOLDER}/{name} in the data directory: restore it from a \
                    backup while the node is stopped, or do without its content; then delete the moved file",
                    origin_of(name)?.0
                ))
            })),
            Some(Err(error)) => problems.push(format!("cannot list the folder `{DAMAGED_FOLDER}`: {error}")),
            None => {}
        }
        problems
    }
}
