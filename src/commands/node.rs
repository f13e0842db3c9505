//! `millpond node`: the membership of a node in a site.

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::ExitCode,
};

use millpond_actors::{STORE_FILE, stopped_journal};
use millpond_cluster::identity::{
    self, BadToken, EnrolError, IdentityError, Newcomer, NodeIdentity, REVOKED_MAX, Refusal, Token, files, is_name,
};
use millpond_core::{
    ids::{Incarnation, Origin},
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_store::inspect;
use rand::RngExt;

use crate::{
    commands::out,
    exit::{self, Failure, UserError},
    roles::edge::store_error,
    world::World,
};

/// Join or leave a site; list, invite or revoke its nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond node invite --address 10.0.0.5:7800             on the founder, while it runs
  millpond node join mpj1-... --name oven-2                on the new node, before it starts
  millpond node show
  millpond node revoke 858d9d89833a51e66bc86cb907c13fbe    on the founder

The founder is the node on which `millpond site init` created the site.")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    List(super::members::Args),
    /// Print an invitation: one line with which a single node can join, once
    Invite {
        /// Address at which the new node reaches this one (`site.listen`); may be repeated. Default: the address that the running node listens on or
        /// advertises
        #[arg(long = "address", value_name = "IP:PORT")]
        addresses: Vec<SocketAddr>,
        /// How long the invitation is valid
        #[arg(long, default_value = "1h", value_name = "SPAN")]
        expires: Span,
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
    /// Leave the site; the node keeps its journal and can join again
    Leave {
        #[command(flatten)]
        place: Place,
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
struct Place {
    /// Data directory of the node
    #[arg(long, default_value = "millpond-data", value_name = "DIR")]
    data: PathBuf,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::List(args) => return super::members::run(args).await,
        What::Invite { addresses, expires, place } => invite(&place.data, addresses, expires)?,
        What::Join { token, name, place } => join(&place.data, &token, name).await?,
        What::Leave { place } => leave(&place.data)?,
        What::Revoke { origin, place } => revoke(&place.data, origin)?,
        What::Show { json, place } => show(&place.data, json)?,
    }
    Ok(exit::OK)
}

fn invite(data: &Path, mut addresses: Vec<SocketAddr>, expires: Span) -> anyhow::Result<()> {
    let (env, me) = member(data)?;
    if !me.founder {
        let told =
            UserError::new(format!("this node is not the founder of site {}", me.site)).failure(Failure::NoInput);
        return Err(told
            .code("MP0602")
            .hint("run this command on the founder, which has identity/authority.key")
            .into());
    }
    if addresses.is_empty() {
        let running = files::address(env.disk.as_ref()).map_err(identity_told)?;
        addresses.extend(running.filter(|addr| !addr.ip().is_unspecified()));
    }
    if addresses.is_empty() {
        let told =
            UserError::new("the address at which other nodes reach this one is unknown").failure(Failure::BadInput);
        return Err(told
            .hint("give it with --address IP:PORT, or as `advertise` in the section [site] of the configuration")
            .into());
    }
    if addresses.len() > identity::ADDRESSES_MAX || addresses.iter().any(|addr| addr.ip().is_unspecified()) {
        let told = UserError::new("an invitation needs 1 to 16 addresses at which other nodes reach this one");
        return Err(told.hint("for example --address 10.0.0.5:7800, not 0.0.0.0").into());
    }
    let until = env.wall().saturating_add(expires);
    let token = identity::invite(&env, &mut env.rng("invitation"), &me, addresses, until).map_err(identity_told)?;
    eprintln!("This invitation admits one node to site {} until {until}. Run on that node:", me.site);
    eprintln!("  millpond node join --name NAME TOKEN");
    out(format!("{token}\n"))
}

pub async fn join(data: &Path, token: &str, name: String) -> anyhow::Result<()> {
    let token: Token = token.parse().map_err(|error: BadToken| {
        let told = UserError::new("the invitation is malformed").code("MP0603").failure(Failure::BadInput);
        told.hint("copy the whole line that `millpond node invite` printed").because(error)
    })?;
    let env = World::new(data)?;
    let newcomer = newcomer_of(&env, data, name)?;
    let joined = identity::accept(&env, &identity::provider(), &token, &newcomer).await;
    let me = joined.map_err(|error| enrol_told(error, &token))?;
    out(format!("{}\n", me.origin))?;
    eprintln!(
        "{} joined site {}, with the origin above. Its certificate is valid until {}.",
        me.node, me.site, me.expires
    );
    eprintln!("Next: start the node. It finds its peers automatically.");
    Ok(())
}

fn leave(data: &Path) -> anyhow::Result<()> {
    let (env, me) = member(data)?;
    if me.founder {
        let told =
            UserError::new(format!("this node is the founder of site {}, and has the key of its authority", me.site));
        return Err(told.hint("to abandon the whole site, remove the directory `identity` yourself").into());
    }
    // A running node would continue with the identity that it read at its start.
    newcomer_of(&env, data, me.node.clone())?;
    files::leave(env.disk.as_ref()).map_err(identity_told)?;
    eprintln!("{} left site {}. Its journal is unchanged.", me.node, me.site);
    eprintln!(
        "Its peers report it as down. Unless it joins again, run `millpond node revoke {}` on the founder.",
        me.origin
    );
    Ok(())
}

fn revoke(data: &Path, origin: Origin) -> anyhow::Result<()> {
    let (env, me) = member(data)?;
    if origin == me.origin {
        return Err(UserError::new("a node cannot revoke itself").hint("millpond node leave").into());
    }
    let disk = env.disk.as_ref();
    let all = files::all_revoked(disk).map_err(identity_told)?;
    if me.founder && all.len() >= REVOKED_MAX && !all.contains(&origin) {
        return Err(UserError::new(format!("{REVOKED_MAX} nodes are revoked, the maximum of a site"))
            .hint("found the site again with `millpond site init`, and let its nodes join the new one")
            .into());
    }
    let mut revoked = files::read_revoked(disk).map_err(identity_told)?;
    revoked.insert(origin);
    files::save_revoked(disk, &revoked).map_err(identity_told)?;
    if me.founder {
        eprintln!("{origin} is revoked. The running node applies this within seconds, and informs its peers.");
    } else {
        eprintln!("{origin} is revoked on this node only, which applies this within seconds.");
        eprintln!("To revoke it on the whole site, run `millpond node revoke {origin}` on the founder.");
    }
    Ok(())
}

fn show(data: &Path, json: bool) -> anyhow::Result<()> {
    let (_, me) = member(data)?;
    let authority = hex::encode(me.authority());
    if json {
        let shown = serde_json::json!({
            "origin": me.origin.to_string(), "node": me.node, "site": me.site, "founder": me.founder,
            "incarnation": me.incarnation.0, "authority": authority, "expires": me.expires.to_string(),
            "revoked": me.revoked.iter().map(Origin::to_string).collect::<Vec<_>>(),
        });
        return out(format!("{shown}\n"));
    }
    let mut text = format!("origin       {}\nnode         {}\nsite         {}\n", me.origin, me.node, me.site);
    text.push_str(&format!("incarnation  {}\nauthority    {authority}\n", me.incarnation.0));
    text.push_str(&format!("expires      {}, renewed from {}\n", me.expires, me.renew_at()));
    if me.founder {
        text.push_str("founder      yes, new nodes join through this one\n");
    }
    for origin in &me.revoked {
        text.push_str(&format!("revoked      {origin}\n"));
    }
    out(text)
}

/// The identity in a data directory. Nothing is created.
fn member(data: &Path) -> anyhow::Result<(Env, NodeIdentity)> {
    let none = || {
        let told = UserError::new(format!("the node in {} does not belong to a site", data.display()));
        told.code("MP0602")
            .failure(Failure::NoInput)
            .hint("create one with `millpond site init NAME --node NAME`, or join one with `millpond node join TOKEN --name NAME`")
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
        IdentityError::Disk { error, .. } if error.kind() == io::ErrorKind::StorageFull => told.code("MP0401"),
        _ => told.code("MP0601").failure(Failure::BadInput).hint("restore the directory `identity` from a copy"),
    };
    told.because(error).into()
}

fn enrol_told(error: EnrolError, token: &Token) -> anyhow::Error {
    let addresses: Vec<String> = token.addrs.iter().map(SocketAddr::to_string).collect();
    let refused = |hint: &str| {
        let told = UserError::new("the invitation was refused").code("MP0603");
        told.failure(Failure::Refused).hint(hint)
    };
    let told = match error {
        EnrolError::Files(error) => return identity_told(error),
        EnrolError::Refused(Refusal::Expired { .. } | Refusal::UnknownInvitation) => {
            refused("create a new one on the founder: millpond node invite")
        }
        EnrolError::Refused(Refusal::OriginTaken { .. }) => {
            refused("was the data directory copied from another node? Each node needs its own")
        }
        EnrolError::Refused(_) => refused("the log of the inviting node has the details"),
        EnrolError::Answer(_) => UserError::new("the response to the invitation is invalid")
            .code("MP0603")
            .failure(Failure::Refused)
            .hint(format!("check the clocks of both nodes; this one shows {}", now_hint())),
        EnrolError::Reach(_) => UserError::new("cannot reach the inviting node")
            .code("MP0605")
            .failure(Failure::Unavailable)
            .hint(format!("is it running, and is UDP to {} open from here?", addresses.join(" or "))),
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
