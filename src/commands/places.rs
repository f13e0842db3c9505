//! Where `millpond setup` puts a node's files, and where other commands look for them.

use std::path::{Path, PathBuf};

use crate::world::os;

/// The files of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Places {
    pub config: PathBuf,
    pub data: PathBuf,
}

impl Places {
    /// Those of a node that the system starts.
    pub fn of_system() -> Places {
        Places { config: "/etc/millpond/edge.toml".into(), data: "/var/lib/millpond".into() }
    }

    /// Those of a node that the current user starts; `None` without a home directory.
    pub fn of_user() -> Option<Places> {
        if os::is_root() {
            return Some(Places::of_system());
        }
        let home = PathBuf::from(os::var("HOME")?);
        Some(Places { config: home.join(".config/millpond/edge.toml"), data: home.join(".local/share/millpond") })
    }

    /// The data directory of a command without `--data`: `millpond-data`, unless only that of `setup` exists.
    pub fn default_data() -> PathBuf {
        let here = PathBuf::from("millpond-data");
        Places::of_user().map(|places| places.data).filter(|data| !here.exists() && data.is_dir()).unwrap_or(here)
    }

    /// Reads a file from the first of these data directories that has it: `data`, the user's, the system's.
    pub fn read_data(data: &Path, file: &str) -> Option<Vec<u8>> {
        let others = Places::of_user().into_iter().chain([Places::of_system()]).map(|places| places.data);
        [data.to_owned()].into_iter().chain(others).find_map(|data| os::read(&data.join(file)).ok())
    }
}
