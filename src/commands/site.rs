//! `millpond site`.

mod trust;

use std::{path::PathBuf, process::ExitCode};

use millpond_cluster::identity::{self, Newcomer, is_file_name};

use super::node::{identity_told, newcomer_of};
use crate::{
    commands::out,
    exit::{self, UserError},
    world::World,
};

/// Create a site, share records with another one, or list the sites of a cloud
///
/// The nodes of a site authenticate each other with certificates of one authority. The key of the authority stays on the founder, the node on which
/// the site was created, and new nodes join through it. Store a copy of DATA_DIR/identity in a safe place: without the key, no further node can join.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond site init plant-7 --node press-hall
  millpond node invite --address 10.0.0.5:7800              on the founder, for the next node
  millpond node join mpj1-... --name oven-2                 on the next node
  millpond site trust plant-8.crt --classes alert,pane --devices 'press-*'
  millpond site trust plant-8.crt --address 10.1.0.5:7800   changes only the address
  millpond site trust plant-8.crt --devices '*'             shares all devices from now on
  millpond site trusts
  millpond site distrust plant-8")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Create a site with this node as its first member; the node must be stopped
    Init {
        /// Name of the site: letters, digits, `-`, `_` and `.`
        site: String,
        /// Name of this node
        #[arg(long, value_name = "NAME")]
        node: String,
        /// Data directory of the node, created if it is missing
        #[arg(long, default_value = "millpond-data", value_name = "DIR")]
        data: PathBuf,
    },
    /// Share records with another site, and fetch records from it
    ///
    /// For a site that is already trusted, the command changes only the options that you give. To share more with it, name what you add: --devices
    /// '*' for all devices, --classes alert,state,pane,raw for all classes, --mask none to mask nothing.
    Trust(trust::Trust),
    /// Show the trusted sites, and what this node shares with each
    Trusts(trust::Trusts),
    /// Stop sharing records with another site, and fetching them
    Distrust(trust::Distrust),
    List(super::sites::Args),
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::Init { site, node, data } => {
            if !is_file_name(&site) {
                let told = UserError::new(format!("{site:?} is not a valid name for a site"));
                return Err(told.hint("up to 64 letters, digits, `-`, `_` and `.`, for example plant-7").into());
            }
            let env = World::new(&data)?;
            let newcomer: Newcomer = newcomer_of(&env, &data, node)?;
            let identity = identity::found(&env, &site, &newcomer).map_err(identity_told)?;
            out(format!("{}\n", identity.origin))?;
            eprintln!("Created site {site}. Its first node is {}, with the origin above.", identity.node);
            eprintln!(
                "Store a copy of {} in a safe place: without it, no further node can join.",
                data.join("identity").display()
            );
            eprintln!("Next: start the node, then run `millpond node invite` for each further node.");
        }
        What::List(args) => return super::sites::run(args).await,
        What::Trust(args) => trust::trust(args)?,
        What::Trusts(args) => trust::trusts(&args)?,
        What::Distrust(args) => trust::distrust(&args)?,
    }
    Ok(exit::OK)
}
