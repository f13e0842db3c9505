//! `millpond setup`.

mod answers;
mod text;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use answers::Answers;
use millpond_actors::STORE_FILE;
use millpond_cluster::identity::{
    self, NodeIdentity, files, fingerprint,
    tls::{self, Certified},
};
use millpond_env::Env;
use millpond_gateway::auth;
use millpond_node::{admin::TOKEN_FILE, carried};

use crate::{
    commands::{
        edge::{self, Role, Source},
        node::{self, identity_told, invitation},
        out,
        places::Places,
        secrets, site,
    },
    config,
    exit::{self, Failure, UserError},
    world::{World, os, zones},
};

/// Configure a node on this machine, with a first user
///
/// Asks at most seven questions, or none with --yes. Writes a configuration with comments, and prints the address of the web console, how to
/// trust its certificate, and the login, whose password is not shown again. Other machines reach the node only with TLS, on the ports 8443 and
/// 8883. A node that joins a site has the users, the time zone and the certificate authority of that site. An existing
/// configuration stays as it is, so the same command can be repeated.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond setup
  millpond setup --yes --name press-hall
  millpond setup --yes --local                                 accept connections from this machine only
  millpond setup --yes --plain-mqtt                            also for devices without TLS
  millpond setup --yes --site mill --cloud mpj1-... --start    the first node of a site, with a cloud
  millpond setup --yes --join mpj1-... --start                 each further node")]
pub struct Args {
    /// Configuration file to write
    ///
    /// Default: /etc/millpond/edge.toml for root, otherwise ~/.config/millpond/edge.toml.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory of the node
    ///
    /// Default: /var/lib/millpond for root, otherwise ~/.local/share/millpond.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Name of the node. Default: the name of this machine
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Accept connections from this machine only. Default: from the network too, with TLS
    #[arg(long)]
    local: bool,
    /// Also accept MQTT without TLS from the network, on port 1883. Anyone on the way can read the passwords of these devices
    #[arg(long, conflicts_with = "local")]
    plain_mqtt: bool,
    /// Name of the first user, an administrator. Default: admin
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// File with the user's password. Default: a random password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Time zone of the plant, for shifts and for devices that send local times, such as Europe/Berlin. Default: that of this machine
    #[arg(long, value_name = "ZONE", conflicts_with = "join")]
    time_zone: Option<String>,

    /// Invitation to a site, which `millpond node invite` printed on one of its nodes
    #[arg(long, value_name = "INVITATION", conflicts_with_all = ["site", "cloud", "user", "password_file"])]
    join: Option<String>,
    /// Create a site with this name. Default: the site is named like the node
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// Connect the site to a cloud, with the ticket that `millpond cloud --invite` or `millpond site invite` printed
    #[arg(long, value_name = "TICKET")]
    cloud: Option<String>,
    /// Recovery key of the box that this one replaces, which `millpond site key` printed there. The site's configuration then comes back from the cloud
    #[arg(long, value_name = "KEY", requires = "cloud", value_parser = site::recovery::recovery_key)]
    key: Option<millpond_mesh::shared::sealing::Secret>,
    /// Then run the node, as `millpond edge --config FILE` does
    #[arg(long)]
    start: bool,
    /// Override a key of the configuration for this run; may be repeated
    #[arg(long, value_name = "KEY=VALUE", requires = "start")]
    set: Vec<String>,
    /// Ask nothing, and use the defaults for missing options
    #[arg(long, short)]
    yes: bool,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let places = places(&args)?;
    if places.config.exists() {
        if args.join.is_some() || args.site.is_some() || args.cloud.is_some() {
            let node = config::load(Some(&places.config), &args.set)?.config.node;
            let (data, name) = (args.data.clone().unwrap_or(node.data), args.name.clone().unwrap_or(node.name));
            enter_site(&args, &data, name, args.join.as_deref()).await?;
        }
        eprintln!("{} exists and stays as it is.", places.config.display());
        eprintln!("To start over, rename it and run this command again.");
    } else {
        configure(&args, &places).await?;
    }
    if !args.start {
        return Ok(exit::OK);
    }
    let loaded = config::load(Some(&places.config), &args.set)?;
    edge::serve(loaded, Source { file: Some(places.config), sets: args.set }, Role::Edge, false).await
}

async fn configure(args: &Args, places: &Places) -> anyhow::Result<()> {
    let has_site = has_site(&places.data)?;
    let answers = Answers::new(args, has_site)?;
    let password = answers.password.clone().unwrap_or_else(secrets::new_password);
    let first_user =
        answers.user.as_ref().map(|user| secrets::hash_of(&password).map(|hash| (user, hash))).transpose()?;

    os::create_private_dir_in(&places.data).map_err(|error| cannot_write(&places.data, error))?;
    enter_site(args, &places.data, answers.name.clone(), answers.invitation.as_deref()).await?;
    let env = World::new(&places.data)?;
    let mut entries = text::entries_of_zone(answers.time_zone.as_deref());
    if let Some((user, hash)) = first_user {
        entries.extend(text::entries_of_user(user, &hash));
    }
    if !entries.is_empty() {
        carried::add(&env, &entries).map_err(|error| cannot_write(&places.data, error))?;
    }
    let is_new_site = !has_site && answers.invitation.is_none();
    let authority = if is_new_site && !answers.local { Some(authority(&env)?) } else { None };
    // Commands on this machine log in with the token in the data directory.
    let token = auth::new_token(&env);
    let file = places.data.join(TOKEN_FILE);
    os::write_secret(&file, format!("{token}\n").as_bytes()).map_err(|error| cannot_write(&file, error))?;
    let text = text::configuration(&answers, &places.data, &auth::hash_token(&token));
    let folder = places.config.parent().unwrap_or(Path::new("."));
    os::create_private_dir_in(folder).map_err(|error| cannot_write(folder, error))?;
    os::write_secret(&places.config, text.as_bytes()).map_err(|error| cannot_write(&places.config, error))?;

    let addresses = if answers.local { Vec::new() } else { os::addresses() };
    let shown = answers.password.is_none().then_some(password.as_str());
    out(text::summary(&answers, &places.config, &addresses, shown))?;
    if is_new_site && answers.time_zone.is_none() {
        out(
            "Time zone      UTC, because this machine names no other. Choose the plant's in the console, under Setup.\n",
        )?;
    }
    if !answers.local {
        let fingerprint = authority.as_ref().and_then(Certified::fingerprint);
        out(text::trust(&places.data, &addresses, fingerprint.as_deref()))?;
    }
    if !args.start {
        out(format!("\nStart the node:\n  millpond edge --config {}\n", places.config.display()))?;
    }
    Ok(())
}

/// Whether a node has run in the data directory, or has joined a site with it.
pub fn has_site(data: &Path) -> anyhow::Result<bool> {
    if !data.is_dir() {
        return Ok(false);
    }
    let me = NodeIdentity::load(World::new(data)?.disk.as_ref()).map_err(identity_told)?;
    Ok(data.join(STORE_FILE).exists() || me.is_some_and(|me| !me.first_seeds.is_empty()))
}

/// Gives a new site the time zone of this machine.
pub fn write_zone_of_system(data: &Path) -> anyhow::Result<()> {
    let Some(zone) = zones::of_system() else { return Ok(()) };
    carried::add(&World::new(data)?, &text::entries_of_zone(Some(&zone))).map_err(|error| cannot_write(data, error))
}

/// The authority for the listeners of a new site. The node gives it to its site when it starts.
fn authority(env: &Env) -> anyhow::Result<Certified> {
    let disk = env.disk.as_ref();
    if let Some(saved) = files::load_certified(disk, files::LISTENERS_AUTHORITY).map_err(identity_told)? {
        return Ok(saved);
    }
    let authority = tls::found_for_site()?;
    files::save_certified(disk, files::LISTENERS_AUTHORITY, &authority).map_err(identity_told)?;
    Ok(authority)
}

/// Joins, founds and connects. Skips what is done already, because a node restarts itself with the same arguments.
async fn enter_site(args: &Args, data: &Path, name: String, invitation: Option<&str>) -> anyhow::Result<()> {
    let invitation = invitation.map(|text| invitation::read(text, false)).transpose()?;
    let ticket = args.cloud.as_deref().map(|text| invitation::read(text, true)).transpose()?;
    let env = World::new(data)?;
    let disk = env.disk.as_ref();
    let me = NodeIdentity::load(disk).map_err(identity_told)?;
    if let Some(invitation) = invitation {
        if me.is_none_or(|me| me.authority() != invitation.authority) {
            let me = node::join(data, &invitation, name).await?;
            eprintln!("{} joined site {}.", me.node, me.site);
        }
        return Ok(());
    }
    let is_alone = files::is_alone(disk).map_err(identity_told)?;
    let replaced = ticket.as_ref().and_then(|ticket| Some(ticket.replaces.as_ref()?.site.clone()));
    let site = args.site.clone().or(replaced).or_else(|| (ticket.is_some() && me.is_none()).then(|| name.clone()));
    if let Some(site) = site.filter(|site| is_alone || me.is_none_or(|me| me.site != *site)) {
        site::found(data, &site, name)?;
        eprintln!("Created site {site}. `millpond node invite` admits further nodes.");
    }
    if let Some(ticket) = ticket {
        let trusted = identity::load_trusted(disk).map_err(identity_told)?;
        if !trusted.iter().any(|cloud| fingerprint(&cloud.authority) == ticket.authority && !cloud.uplink.is_empty()) {
            site::connect(data, &ticket).await?;
        }
    }
    args.key.map_or(Ok(()), |key| site::recovery::recover(data, key))
}

fn places(args: &Args) -> anyhow::Result<Places> {
    let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
    let own = match (&args.config, &args.data) {
        (Some(config), Some(data)) => Places { config: config.clone(), data: data.clone() },
        _ => Places::of_user().ok_or_else(|| {
            UserError::new("the home directory is unknown").hint("give both paths: --config FILE --data DIR")
        })?,
    };
    let (config, data) = (args.config.clone().unwrap_or(own.config), args.data.clone().unwrap_or(own.data));
    Ok(Places { config: absolute(config), data: absolute(data) })
}

fn cannot_write(path: &Path, error: std::io::Error) -> anyhow::Error {
    let told = UserError::new(format!("cannot write {}", path.display())).failure(Failure::NoInput);
    told.hint("choose other places with --config FILE --data DIR").because(error).into()
}
