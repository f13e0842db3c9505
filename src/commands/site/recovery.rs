//! `millpond site key` and `recover`.

use std::path::Path;

use millpond_cluster::identity::files;
use millpond_mesh::shared::sealing::Secret;

use crate::commands::{
    node::{Place, identity_told, member},
    out,
};

/// Print the recovery key, with which a new box gets the site's configuration back from its cloud
///
/// Keep it like a password, away from the box. The cloud does not have it. Each node has another one, and any of them works, also that of a lost box.
#[derive(Debug, clap::Args)]
pub struct Key {
    #[command(flatten)]
    place: Place,
}

/// Get the configuration of a lost box back from the cloud, with its recovery key
///
/// Run it on the new box, before or after its start. What was changed there since stays. `millpond setup --cloud TICKET --key KEY` does the same.
#[derive(Debug, clap::Args)]
pub struct Recover {
    /// What `millpond site key` printed on the lost box
    #[arg(value_parser = recovery_key)]
    key: Secret,
    #[command(flatten)]
    place: Place,
}

impl Key {
    pub fn run(&self) -> anyhow::Result<()> {
        let (_, me) = member(&self.place.data)?;
        out(format!("{}\n", me.sealing_key().as_recovery_key()))
    }
}

impl Recover {
    pub fn run(&self) -> anyhow::Result<()> {
        recover(&self.place.data, self.key)
    }
}

pub fn recover(data: &Path, key: Secret) -> anyhow::Result<()> {
    let (env, me) = member(data)?;
    files::add_sealing_key(env.disk.as_ref(), key).map_err(identity_told)?;
    eprintln!("The configuration of {} comes back when this node reaches its cloud.", me.site);
    Ok(())
}

pub fn recovery_key(text: &str) -> Result<Secret, &'static str> {
    Secret::of_recovery_key(text).ok_or("it is mistyped: a recovery key is `mpk1-` and 68 hexadecimal digits")
}
