//! `millpond node`: the membership of a node in a site.

pub mod invitation;
mod prepare;

use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use millpond_actors::{STORE_FILE, stopped_journal};
use millpond_api::members::Removal;
use millpond_client::http::escape;
use millpond_cluster::{
    identity::{
        self, EnrolError, Guests, IdentityError, Newcomer, NodeIdentity, REVOKED_MAX, Refusal, Token, USES_MAX, files,
        is_name,
    },
    succession::Succession,
};
use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    time::Timestamp,
};
use millpond_env::Env;
use millpond_store::inspect;
use rand::RngExt;

use crate::{
    commands::{
        out,
        places::Places,
        remote::{Remote, typed},
        table,
    },
    exit::{self, Failure, UserError},
    roles::edge::store_error,
    world::World,
};

/// Join or leave a site; list, invite or remove its nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond node invite --nodes 2               on a node of the site, while it runs
  millpond node join mpj1-... --name oven-2    on each new node, before it starts
  millpond node list
  millpond node remove oven-2                  when it is down, and will not return

The first three nodes of a site have the key of its authority, with which they invite and revoke others. `millpond node list` shows them.")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    List(super::members::Args),
    /// Print an invitation: one line with which new nodes can join
    Invite {
        /// Number of nodes that can join with it
        #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(USES_MAX)))]
        nodes: u8,
        #[command(flatten)]
        invitation: invitation::Invitation,
        #[command(flatten)]
        place: Place,
    },
    /// Join the site of an invitation; the inviting node must run, this one must not
    Join {
        /// The line that `millpond node invite` printed
        token: String,
        /// Name of this node, for people
        #[arg(long, value_name = "NAME")]
        name: String,
        #[command(flatten)]
        place: Place,
    },
    Prepare(prepare::Args),
    /// Leave the site; the node keeps its journal and can join again
    Leave {
        #[command(flatten)]
        place: Place,
    },
    /// Make a copy of another node's disk a node of its own; it must not run
    ///
    /// It gets a new origin and leaves the site. What it has acknowledged stays on its disk, and counts once when it has joined
    /// the site again.
    Separate {
        #[command(flatten)]
        place: Place,
    },
    /// Remove a node that is down from the site, and revoke it
    ///
    /// Its records stay in the replicas. If some have no copy on a node that is up, the command names them and removes
    /// nothing. Start the nodes that are down, or accept the loss with --force.
    Remove {
        /// Name or origin of the node, as `millpond node list` prints it
        node: String,
        /// Remove it although history is lost. Queries continue to warn of the gap
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Revoke a node: close its connections, stop renewing its certificate, and remove it from the site
    ///
    /// Use it for a node that was stolen, or will not return. Its records stay in the replicas.
    Revoke {
        /// Origin of the node to revoke, as `millpond node list` prints it
        #[arg(value_parser = origin)]
        origin: Origin,
        #[command(flatten)]
        place: Place,
    },
    /// Show the identity of this node
    Show {
        /// Print JSON instead of text
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        place: Place,
    },
}

#[derive(Debug, clap::Args)]
pub struct Place {
    /// Data directory of the node
    ///
    /// Default: ./millpond-data, or the directory of `millpond setup` if only that exists.
    #[arg(long, default_value_os_t = Places::default_data(), hide_default_value = true, value_name = "DIR")]
    pub data: PathBuf,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::List(args) => return super::members::run(args).await,
        What::Invite { nodes, invitation, place } => invitation.issue(&place.data, Guests::Nodes(nodes)).await?,
        What::Join { token, name, place } => {
            let me = join(&place.data, &invitation::read(&token, false)?, name).await?;
            out(format!("{}\n", me.origin))?;
            eprintln!(
                "{} joined site {}, with the origin above. Its certificate is valid until {}.",
                me.node, me.site, me.expires
            );
            eprintln!("Next: start the node. It finds its peers automatically.");
        }
        What::Prepare(args) => prepare::run(args).await?,
        What::Remove { node, force, remote } => remove(&remote, &node, force).await?,
        What::Separate { place } => separate(&place.data)?,
        What::Leave { place } => leave(&place.data)?,
        What::Revoke { origin, place } => revoke(&place.data, origin)?,
        What::Show { json, place } => show(&place.data, json)?,
    }
    Ok(exit::OK)
}

pub async fn join(data: &Path, token: &Token, name: String) -> anyhow::Result<NodeIdentity> {
    let env = World::new(data)?;
    let newcomer = newcomer_of(&env, data, name)?;
    identity::accept(&env, &millpond_client::tls::provider(), token, &newcomer)
        .await
        .map_err(|error| enrol_told(error, token))
}

async fn remove(remote: &Remote, node: &str, force: bool) -> anyhow::Result<()> {
    let path = format!("/v1/site/members/{}", escape(node));
    let losses = |removal: &Removal| Vec::from_iter(removal.loses.iter().map(|loss| table::printable(&loss.message)));
    if !force {
        let losses = losses(&typed(&remote.ask("DELETE", &format!("{path}?dry_run=true"), None).await?)?);
        if !losses.is_empty() {
            let told = UserError::new(format!("removing {node} would lose history: {}", losses.join("; ")));
            return Err(told.hint("start the nodes that are down, or accept the loss with --force").into());
        }
    }
    let removed = remote.ask("DELETE", &path, None).await?;
    let removal: Removal = typed(&removed)?;
    let name = table::printable(&removal.member.name);
    eprintln!("{name} is removed from the site, and revoked.");
    losses(&removal).iter().for_each(|loss| eprintln!("warning: {loss}"));
    if removal.may_lose_more {
        eprintln!("If {name} acknowledged events after its peers last heard of it, those are only on its disk.");
    }
    if remote.json { out(format!("{removed}\n")) } else { Ok(()) }
}

/// Where to run a command that needs the key of the authority.
fn at_an_authority(env: &Env) -> String {
    let known = files::load_known(env.disk.as_ref()).unwrap_or_default();
    let revoked = files::all_revoked(env.disk.as_ref()).unwrap_or_default();
    let names =
        Vec::from_iter(known.in_office(&revoked).filter_map(|origin| Some(known.members.get(&origin)?.node.as_str())));
    match names.is_empty() {
        true => "on a node that has identity/authority.key".to_owned(),
        false => format!("on {}", names.join(" or ")),
    }
}

fn leave(data: &Path) -> anyhow::Result<()> {
    let (env, me) = member(data)?;
    let known = files::load_known(env.disk.as_ref()).map_err(identity_told)?;
    let revoked = files::all_revoked(env.disk.as_ref()).map_err(identity_told)?;
    let has_peers =
        !me.has_authority || known.members.keys().any(|origin| *origin != me.origin && !revoked.contains(origin));
    if me.has_authority && has_peers && known.in_office(&revoked).all(|origin| origin == me.origin) {
        let told = UserError::new(format!("only this node has the key of the authority of site {}", me.site));
        return Err(told
            .hint("run it until `millpond node list` shows another node with the authority")
            .hint("to abandon the whole site, remove the directory `identity` yourself")
            .into());
    }
    // A running node would continue with the identity that it read at its start.
    newcomer_of(&env, data, me.node.clone())?;
    files::leave(env.disk.as_ref()).map_err(identity_told)?;
    eprintln!("{} left site {}. Its journal is unchanged.", me.node, me.site);
    if has_peers {
        eprintln!(
            "Its peers report it as down. Unless it joins again, run `millpond node remove {}` on one of them.",
            me.origin
        );
    }
    Ok(())
}

fn separate(data: &Path) -> anyhow::Result<()> {
    let (env, me) = member(data)?;
    let journal =
        inspect(&stopped_journal(&env.disk)).map_err(|error| store_error("cannot read the journal", error))?;
    let successor = Origin(env.rng("origin").random());
    let succession =
        Succession::pending(env.disk.as_ref())?.filter(|begun| begun.successor.is_some()).unwrap_or(Succession {
            origin: journal.origin,
            incarnation: journal.incarnation,
            common: Seq(journal.usage.next_seq.0 - 1),
            newest: journal.incarnation,
            missing: Vec::new(),
            successor: Some(successor),
        });
    succession.begin(env.disk.as_ref())?;
    succession.finish(&env.disk)?;
    eprintln!("This copy of {} is now a node of its own, outside the site {}. It keeps its records.", me.node, me.site);
    eprintln!("Next: run `millpond node invite` at the site, and `millpond node join INVITATION --name NAME` here.");
    Ok(())
}

fn revoke(data: &Path, origin: Origin) -> anyhow::Result<()> {
    let (env, me) = member(data)?;
    if origin == me.origin {
        return Err(UserError::new("a node cannot revoke itself").hint("millpond node leave").into());
    }
    let disk = env.disk.as_ref();
    let all = files::all_revoked(disk).map_err(identity_told)?;
    if me.has_authority && all.len() >= REVOKED_MAX && !all.contains(&origin) {
        return Err(UserError::new(format!("{REVOKED_MAX} nodes are revoked, the maximum of a site"))
            .hint("found the site again with `millpond site init`, and let its nodes join the new one")
            .into());
    }
    let mut revoked = files::read_revoked(disk).map_err(identity_told)?;
    revoked.insert(origin);
    files::save_revoked(disk, &revoked).map_err(identity_told)?;
    if me.has_authority {
        eprintln!("{origin} is revoked. The running node applies this within seconds, and informs its peers.");
    } else {
        eprintln!("{origin} is revoked on this node only, which applies this within seconds.");
        eprintln!("To revoke it on the whole site, run `millpond node revoke {origin}` {}.", at_an_authority(&env));
    }
    Ok(())
}

fn show(data: &Path, json: bool) -> anyhow::Result<()> {
    let (_, me) = member(data)?;
    let authority = hex::encode(me.authority());
    if json {
        let shown = serde_json::json!({
            "origin": me.origin.to_string(), "node": me.node, "site": me.site, "founder": me.has_authority,
            "incarnation": me.incarnation.0, "authority": authority, "expires": me.expires.to_string(),
            "revoked": me.revoked.iter().map(Origin::to_string).collect::<Vec<_>>(),
        });
        return out(format!("{shown}\n"));
    }
    let mut text = format!("origin       {}\nnode         {}\nsite         {}\n", me.origin, me.node, me.site);
    text.push_str(&format!("incarnation  {}\nauthority    {authority}\n", me.incarnation.0));
    text.push_str(&format!("expires      {}, renewed from {}\n", me.expires, me.renew_at()));
    if me.has_authority {
        text.push_str("can invite   yes, it has the key of the authority\n");
    }
    for origin in &me.revoked {
        text.push_str(&format!("revoked      {origin}\n"));
    }
    out(text)
}

/// The identity in a data directory. Nothing is created.
pub fn member(data: &Path) -> anyhow::Result<(Env, NodeIdentity)> {
    let none = || {
        let told = UserError::new(format!("the node in {} does not belong to a site", data.display()));
        told.code("MP0602")
            .failure(Failure::NoInput)
            .hint("start the node once, create a site with `millpond site init NAME --node NAME`, or join one with `millpond node join TOKEN --name NAME`")
    };
    if !data.is_dir() {
        return Err(none().into());
    }
    let env = World::new(data)?;
    let identity = NodeIdentity::load(env.disk.as_ref()).map_err(identity_told)?;
    Ok((env, identity.ok_or_else(none)?))
}

/// The node that is about to join: that of the store, if there is one. A store in use belongs to a running node.
pub fn newcomer_of(env: &Env, data: &Path, node: String) -> anyhow::Result<Newcomer> {
    if !is_name(&node) {
        let told = UserError::new(format!("{node:?} is not a valid name for a node"));
        return Err(told.hint("1 to 64 bytes without control characters, for example press-hall").into());
    }
    if !data.join(STORE_FILE).is_file() {
        let origin = Origin(env.rng("origin").random());
        return Ok(Newcomer { origin, incarnation: Incarnation(0), node });
    }
    let open = stopped_journal(&env.disk);
    let found =
        inspect(&open).map_err(|error| store_error("cannot read the identity of the node from its journal", error))?;
    Ok(Newcomer { origin: found.origin, incarnation: Incarnation(found.incarnation.founding().into()), node })
}

pub fn identity_told(error: IdentityError) -> anyhow::Error {
    let told = UserError::new("the identity of the node cannot be used");
    let told = match &error {
        IdentityError::Exists { .. } => UserError::new("this node already belongs to a site")
            .code("MP0604")
            .hint("`millpond node show` shows the site; `millpond node leave` leaves it"),
        IdentityError::NameTaken { site } => UserError::new("the other site cannot be trusted")
            .hint(format!("if that site was created again, first run millpond site distrust {site}")),
        IdentityError::Disk { error, .. } if error.kind() == io::ErrorKind::StorageFull => told.code("MP0401"),
        _ => told.code("MP0601").failure(Failure::BadInput).hint("restore the directory `identity` from a copy"),
    };
    told.because(error).into()
}

pub fn enrol_told(error: EnrolError, token: &Token) -> anyhow::Error {
    let addresses = token.addresses().join(" or ");
    let refused = |hint: &str| {
        let told = UserError::new("the invitation was refused").code("MP0603");
        told.failure(Failure::Refused).hint(hint)
    };
    let told = match error {
        EnrolError::Files(error) => return identity_told(error),
        EnrolError::Refused(Refusal::Expired { .. } | Refusal::UnknownInvitation) => refused(if token.is_for_site {
            "create a new one at the cloud: millpond site invite"
        } else {
            "create a new one at the site: millpond node invite"
        }),
        EnrolError::Refused(Refusal::OriginTaken { .. }) => {
            refused("was the data directory copied from another node? Run `millpond node separate` on the copy")
        }
        EnrolError::Refused(Refusal::Failed { .. }) if token.is_for_site => refused("the ticket is not used up"),
        EnrolError::Refused(_) => refused("the log of the inviting node has the details"),
        EnrolError::Answer(_) => UserError::new("the response to the invitation is invalid")
            .code("MP0603")
            .failure(Failure::Refused)
            .hint(format!("check the clocks of both nodes; this one shows {}", now_hint())),
        EnrolError::Reach(_) => UserError::new("cannot reach the inviting node")
            .code("MP0605")
            .failure(Failure::Unavailable)
            .hint(if token.is_for_site {
                format!("is it running, and is UDP or TCP to {addresses} open from here? HTTPS_PROXY names a proxy")
            } else {
                format!("is it running, and is UDP to {addresses} open from here?")
            }),
    };
    told.because(error).into()
}

fn now_hint() -> Timestamp {
    World::client().wall()
}

fn origin(text: &str) -> Result<Origin, String> {
    identity::read_origin(text)
        .ok_or_else(|| "an origin has 32 hex digits, as `millpond node show` prints it".to_owned())
}
