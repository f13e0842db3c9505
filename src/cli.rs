//! The command line.

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::{
    commands::{self, entries},
    exit,
    world::onnx::worker,
};

/// An edge data mesh in one program.
///
/// Devices publish to a node by MQTT or HTTP. The node stores each event before it acknowledges it, computes windows and raises alerts. It can be
/// killed at any moment without losing an acknowledged event.
#[derive(Debug, Parser)]
#[command(name = "millpond", version, about, max_term_width = 100, after_help = AFTER_HELP, after_long_help = after_long_help())]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// The commands by task, as the help lists them.
const GROUPS: [(&str, &[&str]); 10] = [
    ("Commands", &["demo", "setup", "edge", "cloud", "validate", "reload", "config"]),
    (
        "Commands to configure the site",
        &["user", "role", "topic", "format", "source", "sink", "model", "receiver", "duties"],
    ),
    ("Commands to connect devices", &["device", "twin", "firmware", "browse", "clients", "topics", "dead-letters"]),
    (
        "Commands to read and import data",
        &["query", "tap", "windows", "sql", "export", "sources", "sinks", "import", "correct", "state"],
    ),
    ("Commands for rules and alerts", &["rules", "alerts", "notify", "replay"]),
    ("Commands for sites and the cloud", &["site", "node", "uplinks", "ledger", "apply", "rollout", "lake"]),
    ("Commands for logins and security", &["token", "hash-password", "certificate", "auth", "audit", "seal", "open"]),
    (
        "Commands to maintain and repair",
        &[
            "doctor", "actors", "explain", "losses", "budget", "backup", "restore", "update", "upgrade", "journal",
            "support",
        ],
    ),
    ("Commands to simulate and measure", &["sim", "bench"]),
    ("Other commands", &["completions", "version"]),
];

const AFTER_HELP: &str = "Start here:
  millpond demo                         try two sites and a cloud with simulated machines
  millpond setup                        configure a node for real devices on this machine
  millpond edge --config edge.toml      run it
  millpond cloud --config cloud.toml    run a cloud node, to which sites deliver
  millpond explain MP0103               explain an error code";

const EXAMPLES: &str = "Start here:
  millpond demo                         try two sites and a cloud with simulated machines
  millpond setup                        configure a node for real devices on this machine
  millpond edge --config edge.toml      run it
  millpond validate edge.toml           show all problems of a configuration file
  millpond import 2025.csv --dry-run    show what a node could store of last year's log
  millpond query press-1 temperature    show what a device measured
  millpond user add anna --role viewer  add a user to all nodes of the site
  millpond node list                    show the nodes of the site
  millpond twin set press-1 speed=5     set the desired state of a device
  millpond sim run crash_storm          simulate power losses every few seconds
  millpond explain MP0103               explain an error code

Data goes to stdout, messages go to stderr.";

fn after_long_help() -> String {
    format!("{EXAMPLES}\n\n{}", exit::CODES_HELP)
}

#[derive(Debug, Subcommand)]
enum Command {
    Demo(commands::demo::Args),
    Setup(commands::setup::Args),
    Edge(commands::edge::Args),
    Cloud(commands::cloud::Args),
    Bench(commands::bench::Args),
    Import(commands::import::Args),
    Correct(commands::correct::Args),
    Export(commands::export::Args),
    Browse(commands::browse::Args),
    Replay(commands::replay::Args),
    Sim(commands::sim::Args),
    Validate(commands::validate::Args),
    Reload(commands::reload::Args),
    Config(commands::config::Args),
    /// Add, change or remove users, who can log in at every node of the site
    #[command(after_help = entries::help::USER)]
    User(entries::Args<entries::Login>),
    /// Add, change or remove roles, which say what users may do
    #[command(after_help = entries::help::ROLE)]
    Role(entries::Args),
    /// Add, change or remove mappings from MQTT topics to events
    #[command(after_help = entries::help::TOPIC)]
    Topic(entries::Args),
    /// Add, change or remove sources: equipment and servers that the site reads
    #[command(after_help = entries::help::SOURCE)]
    Source(entries::Args),
    /// Add, change or remove sinks: databases and brokers to which the site forwards
    #[command(after_help = entries::help::SINK)]
    Sink(entries::Args),
    /// Add, change or remove formats: the schemas of payloads in Protobuf and Avro
    #[command(after_help = entries::help::FORMAT)]
    Format(entries::Args<entries::SchemaFiles>),
    /// Add, change or remove models that score events
    #[command(after_help = entries::help::MODEL)]
    Model(entries::Args),
    /// Add, change or remove receivers of notifications: webhooks and mail
    #[command(after_help = entries::help::RECEIVER)]
    Receiver(entries::Args),
    Duties(commands::duties::Args),
    Actors(commands::actors::Args),
    Update(commands::update::Args),
    Upgrade(commands::upgrade::Args),
    Losses(commands::losses::Args),
    Sources(commands::sources::Args),
    Sinks(commands::sinks::Args),
    Query(commands::query::Args),
    Sql(commands::sql::Args),
    Device(commands::device::Args),
    Twin(commands::twin::Args),
    State(commands::state::Args),
    Firmware(commands::firmware::Args),
    Seal(commands::seal::Seal),
    Open(commands::seal::Open),
    /// The process of a model, which a node starts
    #[command(hide = true, name = worker::COMMAND)]
    RunModel {
        /// Limit of its memory
        memory_bytes: libc::rlim_t,
    },
    Rules(commands::rules::Args),
    Ledger(commands::ledger::Args),
    Uplinks(commands::uplinks::Args),
    Lake(commands::lake::Args),
    Apply(commands::apply::Args),
    Rollout(commands::rollout::Args),
    Alerts(commands::alerts::Args),
    Budget(commands::budget::Args),
    Notify(commands::notify::Args),
    Windows(commands::windows::Args),
    Tap(commands::tap::Args),
    Topics(commands::topics::Args),
    Clients(commands::clients::Args),
    Audit(commands::audit::Args),
    #[command(name = "dead-letters", alias = "deadletter")]
    DeadLetter(commands::dead_letter::Args),
    Journal(commands::journal::Args),
    Doctor(commands::doctor::Args),
    Support(commands::support::Args),
    Backup(commands::backup::Args),
    Restore(commands::restore::Args),
    Site(commands::site::Args),
    Node(commands::node::Args),
    Auth(commands::auth::Args),
    HashPassword(commands::secrets::HashPassword),
    Token(commands::secrets::Token),
    Certificate(commands::certificate::Args),
    Explain(commands::explain::Args),
    #[command(hide = true)]
    Reference(commands::reference::Args),
    Completions(commands::completions::Args),
    Version(commands::version::Args),
    // Another name of `device list`.
    #[command(hide = true)]
    Devices(commands::devices::Args),
}

/// clap has a single heading for all commands, so each group is rendered as the help of a command of its own.
fn with_groups(command: clap::Command) -> clap::Command {
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (heading, names) in GROUPS {
        let members = names.iter().filter_map(|name| command.find_subcommand(name)).cloned();
        let mut group = clap::Command::new("millpond")
            .subcommands(members.enumerate().map(|(at, member)| member.display_order(at)))
            .subcommand_help_heading(heading)
            .disable_help_flag(true)
            .disable_help_subcommand(true)
            .max_term_width(100)
            .help_template("{all-args}");
        template += &format!("{}\n", group.render_help().ansi());
    }
    let heading = *command.get_styles().get_header();
    command.help_template(format!("{template}{heading}Options:{heading:#}\n{{options}}{{after-help}}"))
}

impl Cli {
    /// Reads the arguments of the program. Exits when they are invalid, or ask for help.
    pub fn from_arguments() -> Cli {
        let matches = with_groups(Cli::command()).get_matches();
        Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }

    pub async fn run(self) -> anyhow::Result<ExitCode> {
        // A simulation takes the same course on every system.
        if !matches!(self.command, Command::Sim(_)) {
            millpond_core::zone::prefer_system(crate::world::zones::read);
        }
        match self.command {
            Command::Demo(args) => commands::demo::run(args).await,
            Command::Setup(args) => commands::setup::run(args).await,
            Command::Edge(args) => commands::edge::run(args).await,
            Command::Cloud(args) => commands::cloud::run(args).await,
            Command::Bench(args) => commands::bench::run(args).await,
            Command::Correct(args) => commands::correct::run(args).await,
            Command::Import(args) => commands::import::run(args).await,
            Command::Export(args) => commands::export::run(args).await,
            Command::Browse(args) => commands::browse::run(args).await,
            Command::Replay(args) => commands::replay::run(args).await,
            Command::Sim(args) => commands::sim::run(args).await,
            Command::Validate(args) => commands::validate::run(args).await,
            Command::Reload(args) => commands::reload::run(args).await,
            Command::Config(args) => commands::config::run(args).await,
            Command::User(args) => entries::run("user", args).await,
            Command::Role(args) => entries::run("role", args).await,
            Command::Topic(args) => entries::run("topic", args).await,
            Command::Source(args) => entries::run("source", args).await,
            Command::Sink(args) => entries::run("sink", args).await,
            Command::Format(args) => entries::run("format", args).await,
            Command::Model(args) => entries::run("model", args).await,
            Command::Receiver(args) => entries::run("receiver", args).await,
            Command::Sources(args) => commands::sources::run(args).await,
            Command::Sinks(args) => commands::sinks::run(args).await,
            Command::Losses(args) => commands::losses::run(args).await,
            Command::Update(args) => commands::update::run(args).await,
            Command::Upgrade(args) => commands::upgrade::run(args).await,
            Command::Actors(args) => commands::actors::run(args).await,
            Command::Duties(args) => commands::duties::run(args).await,
            Command::Query(args) => commands::query::run(args).await,
            Command::Sql(args) => commands::sql::run(args).await,
            Command::Devices(args) => commands::devices::run(args).await,
            Command::Device(args) => commands::device::run(args).await,
            Command::Twin(args) => commands::twin::run(args).await,
            Command::State(args) => commands::state::run(args).await,
            Command::Firmware(args) => commands::firmware::run(args).await,
            Command::Seal(args) => commands::seal::seal(&args),
            Command::Open(args) => commands::seal::open(&args),
            Command::RunModel { memory_bytes } => Ok(worker::run(memory_bytes).map_or(exit::FAILED, |()| exit::OK)),
            Command::Rules(args) => commands::rules::run(args).await,
            Command::Ledger(args) => commands::ledger::run(args).await,
            Command::Uplinks(args) => commands::uplinks::run(args).await,
            Command::Lake(args) => commands::lake::run(args).await,
            Command::Apply(args) => commands::apply::run(args).await,
            Command::Rollout(args) => commands::rollout::run(args).await,
            Command::Audit(args) => commands::audit::run(args).await,
            Command::Alerts(args) => commands::alerts::run(args).await,
            Command::Budget(args) => commands::budget::run(args).await,
            Command::Notify(args) => commands::notify::run(args).await,
            Command::Windows(args) => commands::windows::run(args).await,
            Command::Tap(args) => commands::tap::run(args).await,
            Command::Topics(args) => commands::topics::run(args).await,
            Command::Clients(args) => commands::clients::run(args).await,
            Command::DeadLetter(args) => commands::dead_letter::run(args).await,
            Command::Journal(args) => commands::journal::run(args).await,
            Command::Doctor(args) => commands::doctor::run(args).await,
            Command::Support(args) => commands::support::run(args).await,
            Command::Backup(args) => commands::backup::run(args).await,
            Command::Restore(args) => commands::restore::run(args).await,
            Command::Site(args) => commands::site::run(args).await,
            Command::Node(args) => commands::node::run(args).await,
            Command::Auth(args) => commands::auth::run(args).await,
            Command::HashPassword(args) => commands::secrets::hash_password(args).await,
            Command::Token(args) => commands::secrets::token(args).await,
            Command::Certificate(args) => commands::certificate::run(args).await,
            Command::Explain(args) => commands::explain::run(args).await,
            Command::Reference(args) => commands::reference::run(args).await,
            Command::Completions(args) => commands::completions::run(args).await,
            Command::Version(args) => commands::version::run(args).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_help_lists_each_visible_command_once_under_a_task() {
        let command = Cli::command();
        let mut visible =
            Vec::from_iter(command.get_subcommands().filter(|of| !of.is_hide_set()).map(|of| of.get_name()));
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        let help = with_groups(Cli::command()).render_help().to_string();
        let listed = help.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        assert_eq!(Vec::from_iter(listed.filter(|name| command.find_subcommand(name).is_some())), grouped);
        assert!(help.contains("\nCommands to connect devices:\n  device "), "{help}");
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(visible, grouped);
    }

    #[test]
    fn every_command_says_what_it_is_for() {
        for command in Cli::command().get_subcommands() {
            assert!(command.get_about().is_some(), "{}", command.get_name());
        }
    }
}
