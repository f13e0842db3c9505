//! `millpond site`.

mod diagnostics;
mod life;
pub mod recovery;
mod trust;

use std::{path::Path, process::ExitCode};

use millpond_api::fleet::Diagnosis;
use millpond_cluster::identity::{self, Guests, NodeIdentity, Terms, Token, is_file_name};

use super::node::{
    Place, enrol_told, identity_told,
    invitation::{self, Invitation},
    member, newcomer_of,
};
use crate::{
    commands::out,
    exit::{self, UserError},
    world::World,
};

/// Create a site, connect it to a cloud or another site, or manage the sites of a cloud
///
/// The nodes of a site authenticate each other with certificates of one authority. The first three nodes have the key of the authority, and new nodes
/// join through them. While there is only one, store a copy of DATA_DIR/identity in a safe place: without the key, no further node can join.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond site init plant-7 --node press-hall
  millpond site invite                                      on a cloud node, prints a ticket
  millpond site connect mpj1-...                            on any node of the site
  millpond site trust plant-8.crt --classes alert,pane --devices 'press-*'
  millpond site trust plant-8.crt --address 10.1.0.5:7800   changes only the address
  millpond site trust plant-8.crt --devices '*'             shares all devices from now on
  millpond site key                                         prints the key that a new box needs
  millpond site trusts
  millpond site distrust plant-8

In a cloud:
  millpond site list
  millpond site invite --tenant acme
  millpond site doctor plant-7                              also `logs` and `support`
  millpond site move plant-7 acme
  millpond site replace plant-7                             prints a ticket for its new box
  millpond site remove plant-7")]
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
        #[command(flatten)]
        place: Place,
    },
    /// On a cloud node: print a ticket with which one site can connect, once
    Invite {
        /// Tenant to which the site belongs. Default: the one in `cloud.sites`, or else `default`
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
        #[command(flatten)]
        invitation: Invitation,
        #[command(flatten)]
        place: Place,
    },
    /// Connect this site to a cloud: each trusts the other, and all nodes of the site deliver to it
    Connect {
        /// The line that `millpond site invite` or `millpond cloud --invite` printed
        ticket: String,
        #[command(flatten)]
        place: Place,
    },
    /// Share records with another site, and fetch records from it
    ///
    /// For a site that is already trusted, the command changes only the options that you give. To share more with it, name what you add: --devices
    /// '*' for all devices, --classes alert,state,pane,raw for all classes, --mask none to mask nothing.
    Key(recovery::Key),
    Recover(recovery::Recover),
    Trust(trust::Trust),
    /// Show the trusted sites, and what this site shares with each
    Trusts(trust::Trusts),
    /// Stop sharing records with another site, and fetching them
    Distrust(trust::Distrust),
    List(super::sites::Args),
    /// In a cloud: move a site to another tenant, with its history
    ///
    /// The site gets the rollouts of its new tenant at once. While its archived events follow, the queries of both tenants have a warning.
    Move(life::Move),
    /// In a cloud: print a ticket for the new box of a site
    ///
    /// The box that connects with it takes the site's name and permits, and gets its rollouts, desired states and registry entries. From then on
    /// the cloud no longer trusts the old one. Unless that is connected, its alerts end now.
    Replace(life::Replace),
    /// In a cloud: stop trusting a site, end its alerts and take it off the list
    ///
    /// Its history stays with its tenant. `millpond site replace` brings the site back.
    Remove(life::Remove),
    /// In a cloud: run `millpond doctor` on a node of a site that permits `diagnostics`
    Doctor(diagnostics::Args),
    /// In a cloud: print the recent log of a node of a site that permits `diagnostics`
    Logs(diagnostics::Args),
    /// In a cloud: get the file of `millpond support` from a node of a site that permits `diagnostics`
    Support {
        /// File to write. Default: millpond-support-SITE-NODE.tar.gz in the working directory
        #[arg(long, short, value_name = "FILE")]
        output: Option<std::path::PathBuf>,
        #[command(flatten)]
        args: diagnostics::Args,
    },
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::Init { site, node, place: Place { data } } => {
            let identity = found(&data, &site, node)?;
            out(format!("{}\n", identity.origin))?;
            eprintln!("Created site {site}. Its first node is {}, with the origin above.", identity.node);
            eprintln!(
                "Until a second node has joined, keep a copy of {} in a safe place: it has the key of the site.",
                data.join("identity").display()
            );
            eprintln!("Next: start the node, then run `millpond node invite` for each further node.");
        }
        What::Invite { tenant, invitation, place } => {
            invitation.issue_on(&place.data, Guests::Site, &Terms { tenant, ..Terms::default() }).await?;
        }
        What::Move(args) => args.run().await?,
        What::Replace(args) => args.run().await?,
        What::Remove(args) => args.run().await?,
        What::Doctor(args) => args.print(Diagnosis::Doctor).await?,
        What::Logs(args) => args.print(Diagnosis::Logs).await?,
        What::Support { output, args } => args.save(output).await?,
        What::Connect { ticket, place } => connect(&place.data, &invitation::read(&ticket, true)?).await?,
        What::List(args) => return super::sites::run(args).await,
        What::Key(args) => args.run()?,
        What::Recover(args) => args.run()?,
        What::Trust(args) => trust::trust(args)?,
        What::Trusts(args) => trust::trusts(&args)?,
        What::Distrust(args) => trust::distrust(&args)?,
    }
    Ok(exit::OK)
}

pub fn found(data: &Path, site: &str, node: String) -> anyhow::Result<NodeIdentity> {
    if !is_file_name(site) {
        let told = UserError::new(format!("{site:?} is not a valid name for a site"));
        return Err(told.hint("up to 64 letters, digits, `-`, `_` and `.`, for example plant-7").into());
    }
    let env = World::new(data)?;
    identity::found(&env, site, &newcomer_of(&env, data, node)?).map_err(identity_told)
}

pub async fn connect(data: &Path, ticket: &Token) -> anyhow::Result<()> {
    let (env, me) = member(data)?;
    if ticket.authority == me.authority() {
        let told = UserError::new(format!("the ticket is from this node's own site {}", me.site));
        return Err(told
            .hint("run this command on a node of the other site, or name its directory with --data")
            .into());
    }
    let connected = identity::connect(&env, &millpond_client::tls::provider(), ticket, &me).await;
    let cloud = connected.map_err(|error| enrol_told(error, ticket))?;
    eprintln!(
        "Site {} delivers to {} at {}; `millpond uplinks` shows the progress.",
        me.site,
        cloud.site,
        cloud.uplink.join(", ")
    );
    eprintln!("Keep this recovery key away from the box. A new box needs it to get the configuration from the cloud:");
    eprintln!("  {}", me.sealing_key().as_recovery_key());
    if ticket.replaces.is_some() {
        eprintln!("Like the box before it, it permits the cloud: {}.", cloud.permits().join(", "));
        let identity::SharingPolicy { devices, masks, .. } = &cloud.terms;
        let masks = Vec::from_iter(masks.masks.iter().map(ToString::to_string));
        if devices.is_empty() {
            eprintln!(
                "It shares no device until `millpond site trust --devices` names them, with the masks that they need."
            );
        } else if masks.is_empty() {
            eprintln!("It shares the devices {}, without masks.", devices.join(", "));
        } else {
            eprintln!("It shares the devices {}, with the masks {}.", devices.join(", "), masks.join(" "));
        }
    }
    Ok(())
}
