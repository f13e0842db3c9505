//! `millpond setup`.

mod answers;
mod text;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    process::ExitCode,
};

use answers::Answers;
use millpond_cluster::identity::{self, NodeIdentity, files, fingerprint};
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
    world::{World, os},
};

/// Configure a node on this machine, with a first user
///
/// Asks at most six questions, or none with --yes. Writes a configuration with comments, and prints the address of the web console and the
/// login, whose password is not shown again. A node that joins a site gets no user, because it has those of the site. An existing
/// configuration stays as it is, so the same command can be repeated.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond setup
  millpond setup --yes --name press-hall
  millpond setup --yes --local                                 accept connections from this machine only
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
    /// Accept connections from this machine only. Default: from the network, too
    #[arg(long)]
    local: bool,
    /// Name of the first user, an administrator. Default: admin
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// File with the user's password. Default: a random password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Time zone of the plant, for shifts and for devices that send local times, such as Europe/Berlin. Default: UTC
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
    let answers = Answers::new(args)?;
    let password = answers.password.clone().unwrap_or_else(secrets::new_password);
    let first_user =
        answers.user.as_ref().map(|user| secrets::hash_of(&password).map(|hash| (user, hash))).transpose()?;

    os::create_private_dir_in(&places.data).map_err(|error| cannot_write(&places.data, error))?;
    enter_site(args, &places.data, answers.name.clone(), answers.invitation.as_deref()).await?;
    let env = World::new(&places.data)?;
    if let Some((user, hash)) = first_user {
        carried::add(&env, &text::entries(user, &hash, answers.time_zone.as_deref()))
            .map_err(|error| cannot_write(&places.data, error))?;
    }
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
    if !args.start {
        out(format!("\nStart the node:\n  millpond edge --config {}\n", places.config.display()))?;
    }
    Ok(())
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
    Ok(())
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

/// The address of the web console on one of the machine's addresses.
fn console(address: Option<&IpAddr>) -> String {
    match address {
        Some(IpAddr::V6(address)) => format!("http://[{address}]:8080/"),
        Some(address) => format!("http://{address}:8080/"),
        None => "http://127.0.0.1:8080/".to_owned(),
    }
}
