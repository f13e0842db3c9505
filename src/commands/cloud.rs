//! `millpond cloud`.

use std::{path::PathBuf, process::ExitCode};

use millpond_cluster::identity::{self, NodeIdentity, files};

use super::{
    edge::{self, Role, Source},
    node::{identity_told, newcomer_of},
};
use crate::{
    config,
    priority::{Priority, complain},
    world::World,
};

/// Run a cloud node, to which sites deliver
///
/// The cloud is a site of its own. The first start creates it in the data directory, with the name in --name. The node prints one line with `ready`
/// to stdout when all listeners are open.
///
/// A site connects with a ticket; see the example below. From then on everything that the
/// nodes of the site acknowledge arrives here once, even if the connection fails. `millpond site list` and `millpond ledger SITE` show the progress.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond cloud --config cloud.toml
  millpond cloud --set node.data=cloud-data --set http.listen=127.0.0.1:9080
  millpond site list --url http://127.0.0.1:9080 --data cloud-data

Connect a site:
  millpond cloud --invite           prints a ticket when it is ready
  millpond site invite              prints a further one, while the cloud runs
  millpond site connect mpj1-...    on any node of the site")]
pub struct Args {
    /// Configuration file; `millpond config reference` explains every key
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a key of the configuration; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Name of the cloud in its certificates; only the first start uses it
    #[arg(long, default_value = "cloud", value_name = "NAME")]
    name: String,
    /// When the node is ready, print a ticket with which one site can connect within an hour
    #[arg(long)]
    invite: bool,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let loaded = config::load(args.config.as_deref(), &args.set)?;
    let data = &loaded.config.node.data;
    let env = World::new(data)?;
    let is_alone = files::is_alone(env.disk.as_ref()).map_err(identity_told)?;
    if is_alone || NodeIdentity::load(env.disk.as_ref()).map_err(identity_told)?.is_none() {
        let newcomer = newcomer_of(&env, data, loaded.config.node.name.clone())?;
        identity::found(&env, &args.name, &newcomer).map_err(identity_told)?;
        let certificate = data.join("identity/site.crt");
        let founded = format!("Created the cloud {}. Its certificate is {}.\n", args.name, certificate.display());
        complain(Priority::Info, &founded);
    }
    let source = Source { file: args.config, sets: args.set };
    edge::serve(loaded, source, Role::Cloud, args.invite).await
}
