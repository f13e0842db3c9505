//! Builds a plan from the user's arguments: the scenario's text, its overrides, and the configurations of its nodes,
//! read as `millpond edge` reads them. Every error names the file, line and column.

use std::path::{Path, PathBuf};

use millpond_actors::settings::Ack;
use millpond_core::problem::did_you_mean;
use millpond_payload::tables;
use millpond_sim::{
    rehearsal::Plan,
    scenario::{BadScenario, SHIPPED, Scenario, Shipped},
    swarm,
    trace_file::{BadTrace, TraceFile},
};

use super::recording;
use crate::{
    commands::styled,
    config::{self, Layer},
    exit::{Failure, UserError},
    world::os,
};

/// A text, with its name for error messages.
struct Text {
    name: String,
    text: String,
    /// The directory to which its file names are relative.
    folder: PathBuf,
}

/// A scenario that comes with the program.
///
/// # Errors
/// When no scenario has that name. The error lists the names.
pub fn shipped(name: &str) -> anyhow::Result<&'static Shipped> {
    millpond_sim::scenario::shipped(name).ok_or_else(|| {
        let meant = did_you_mean(name, names());
        let told = UserError::new(format!("there is no scenario `{name}`")).failure(Failure::NoInput);
        let names: Vec<&str> = names().collect();
        let told = meant.into_iter().fold(told, UserError::hint);
        told.hint(format!("the scenarios are {}; for a file, use a path that ends in .toml", names.join(", "))).into()
    })
}

/// Reads a scenario by its name or from its file, or draws that of the swarm for `seed`.
///
/// # Errors
/// The problems of the scenario, its configurations or its overrides.
pub fn plan(scenario: &str, configs: &[String], sets: &[String], seed: u64) -> anyhow::Result<Plan> {
    let (mut text, configs) = match scenario {
        swarm::NAME => {
            (Text { name: scenario.to_owned(), text: drawn(seed, configs)?, folder: PathBuf::new() }, &[][..])
        }
        _ => (text_of(scenario)?, configs),
    };
    let mut read = parse(&text)?;
    if !sets.is_empty() {
        text = with_sets(text, sets)?;
        read = parse(&text)?;
    }
    let read = with_recordings(read, &text.folder)?;
    let named = named_configs(&read, configs)?;
    let layers = |at: usize, scenario: &Scenario| match &named[at] {
        Some(path) => Ok(vec![file_layer(path)?]),
        None => {
            let file = scenario.nodes[at].config_file.as_ref().map(|file| text.folder.join(file));
            let mut layers: Vec<Layer> = file.iter().map(|path| file_layer(path)).collect::<Result<_, _>>()?;
            layers.push(place_layer(&text, &[], at));
            Ok(layers)
        }
    };
    let plan = configure(read, layers)?;
    refuse_lone_nodes(&plan)?;
    Ok(plan)
}

/// A path is relative to the `folder` of the scenario. In a trace it may also be that with which the run has found it.
fn with_recordings(scenario: Scenario, folder: &Path) -> anyhow::Result<Scenario> {
    scenario.with_recordings(|fleet| {
        let written = fleet.recording.take().unwrap_or_default();
        let beside = folder.join(&written);
        let path = if os::size_of(&beside).is_none() && os::size_of(&written).is_some() { written } else { beside };
        recording::read(fleet.recording.insert(path), &fleet.read_as)
    })
}

/// Such a node would acknowledge nothing, and break promises for a fault of the scenario.
fn refuse_lone_nodes(Plan { scenario, configs }: &Plan) -> anyhow::Result<()> {
    for (node, config) in scenario.nodes.iter().zip(configs) {
        if config.site.ack == Some(Ack::Site) && config.site.replicas > 0 && scenario.mates(node).count() == 1 {
            let told =
                UserError::new(format!("node `{}` has `ack = \"site\"`, and no peer in the scenario", node.name));
            let hint = "give it and a second node the same `site`, or try the configuration in the swarm";
            return Err(told.failure(Failure::BadInput).hint(hint).into());
        }
    }
    Ok(())
}

/// The swarm's scenario for a seed, with the user's configuration at all nodes of its site.
///
/// # Errors
/// The problems of that configuration.
pub fn drawn(seed: u64, configs: &[String]) -> anyhow::Result<String> {
    let file = match configs {
        [] => return Ok(swarm::draw(seed, None)),
        [file] => file,
        _ => return Err(UserError::new("the swarm takes one --config, for all nodes of its site").into()),
    };
    let (loaded, _) = config::load_layers(vec![file_layer(Path::new(file))?]).map_err(|problems| {
        eprintln!("{}\n", problems.render(styled()));
        UserError::new(format!("{file} has errors")).failure(Failure::BadConfig)
    })?;
    Ok(swarm::draw(seed, Some(swarm::Given { file, config: &loaded.config })))
}

/// The names of all scenarios that come with the program.
pub fn names() -> impl Iterator<Item = &'static str> + Clone {
    SHIPPED.iter().map(|scenario| scenario.name).chain([swarm::NAME])
}

/// Reads a trace file and makes the plan of its run.
///
/// # Errors
/// When it cannot be read, or this program cannot replay it.
pub fn trace(path: &Path) -> anyhow::Result<(TraceFile, Plan)> {
    let text = read_text(path)?;
    let file = TraceFile::parse(&text.text).map_err(|error| {
        let why = match error {
            BadTrace::Scenario(error) => return told(&text, "scenario.", error),
            BadTrace::Unreadable(why) => why,
            BadTrace::Format(_) => error.to_string(),
        };
        UserError::new(format!("{} is not a trace of a run: {}", text.name, why.trim_end())).failure(Failure::BadInput)
    })?;
    let layers = |at: usize, _: &Scenario| Ok(vec![place_layer(&text, &["scenario"], at)]);
    let plan = configure(with_recordings(file.scenario.clone(), &text.folder)?, layers)?;
    Ok((file, plan))
}

/// A scenario's name for use in a file name.
pub fn file_name(scenario: &str) -> String {
    scenario.chars().map(|c| if c.is_alphanumeric() || "_-".contains(c) { c } else { '_' }).collect()
}

fn text_of(scenario: &str) -> anyhow::Result<Text> {
    let path = Path::new(scenario);
    if scenario.ends_with(".toml") || scenario.contains('/') || path.is_file() {
        return read_text(path);
    }
    let shipped = shipped(scenario)?;
    Ok(Text { name: shipped.name.to_owned(), text: shipped.text.to_owned(), folder: PathBuf::new() })
}

fn read_text(path: &Path) -> anyhow::Result<Text> {
    let name = path.display().to_string();
    let bytes = os::read(path)
        .map_err(|error| UserError::new(format!("cannot read {name}")).failure(Failure::NoInput).because(error))?;
    let text =
        tables::utf8(bytes).map_err(|error| UserError::new(format!("{name}: {error}")).failure(Failure::BadInput))?;
    Ok(Text { name, text, folder: path.parent().map(Path::to_path_buf).unwrap_or_default() })
}

fn parse(text: &Text) -> anyhow::Result<Scenario> {
    Scenario::parse(&text.text).map_err(|error| told(text, "", error).into())
}

/// `prefix` precedes the scenario's keys in the text.
fn told(text: &Text, prefix: &str, error: BadScenario) -> UserError {
    let name = &text.name;
    match error {
        BadScenario::Unreadable(why) => {
            let told = UserError::new(format!("{name}: {}", why.trim_end())).failure(Failure::BadInput);
            unknown_key(&why).into_iter().fold(told, UserError::hint)
        }
        BadScenario::Wrong { place, message } => {
            let at = config::locate(&text.text, &format!("{prefix}{place}"));
            let at = at.map_or(String::new(), |(line, column)| format!("{line}:{column}: "));
            UserError::new(format!("{name}:{at}`{place}`: {message}")).failure(Failure::BadInput)
        }
    }
}

/// "unknown field `a`, expected one of `b`, `c`".
fn unknown_key(why: &str) -> Option<String> {
    let from = why.find("unknown field `").or_else(|| why.find("unknown variant `"))?;
    let mut words = why[from..].split('`').skip(1).step_by(2);
    let unknown = words.next()?;
    did_you_mean(unknown, words)
}

/// Applies `key.path=value` overrides to a scenario. That loses its positions, so the scenario is checked first.
fn with_sets(text: Text, sets: &[String]) -> anyhow::Result<Text> {
    let mut table: toml::Table = millpond_core::toml_text::parse(&text.text)?;
    for set in sets {
        let bad = |why: &str| UserError::new(format!("--set {set}: {why}")).hint("for example --set duration=10m");
        let (path, value) = set.split_once('=').ok_or_else(|| bad("needs a `=`"))?;
        // A value that is not TOML is text, so that durations need no quotes.
        let value = millpond_core::toml_text::parse::<toml::Table>(&format!("value = {value}"))
            .ok()
            .and_then(|mut read| read.remove("value"))
            .unwrap_or_else(|| toml::Value::String(value.to_owned()));
        let keys: Vec<&str> = path.split('.').map(str::trim).collect();
        put(&mut table, &keys, value).ok_or_else(|| bad("this key leads to no table or list entry of the scenario"))?;
    }
    Ok(Text { name: format!("{} with --set", text.name), text: toml::to_string_pretty(&table)?, folder: text.folder })
}

fn put(table: &mut toml::Table, keys: &[&str], value: toml::Value) -> Option<()> {
    let (key, rest) = keys.split_first()?;
    if rest.is_empty() {
        table.insert((*key).to_owned(), value);
        return Some(());
    }
    match table.entry(*key).or_insert_with(|| toml::Value::Table(toml::Table::new())) {
        toml::Value::Table(inner) => put(inner, rest, value),
        toml::Value::Array(items) => {
            let (index, rest) = rest.split_first()?;
            let item = items.get_mut(index.parse::<usize>().ok()?)?;
            if rest.is_empty() {
                *item = value;
                return Some(());
            }
            put(item.as_table_mut()?, rest, value)
        }
        _ => None,
    }
}

/// The files of `--config`, by node: `NODE=FILE`, or `FILE` for all nodes without one in the scenario.
fn named_configs(scenario: &Scenario, configs: &[String]) -> anyhow::Result<Vec<Option<PathBuf>>> {
    let mut named = vec![None; scenario.nodes.len()];
    let names = || scenario.nodes.iter().map(|node| node.name.as_str());
    for config in configs {
        match config.split_once('=').filter(|(node, _)| !node.contains('/')) {
            Some((node, file)) => {
                let at = names().position(|name| name == node).ok_or_else(|| {
                    let told = UserError::new(format!("--config {config}: there is no node `{node}` in the scenario"));
                    did_you_mean(node, names()).into_iter().fold(told, UserError::hint)
                })?;
                named[at] = Some(PathBuf::from(file));
            }
            None => {
                let bare = |at: &usize| {
                    let node = &scenario.nodes[*at];
                    node.config_file.is_none() && node.config.is_empty() && named[*at].is_none()
                };
                let bare: Vec<usize> = (0..scenario.nodes.len()).filter(bare).collect();
                if bare.is_empty() {
                    let told = UserError::new(format!("--config {config}: the scenario configures all of its nodes"));
                    let node = &scenario.nodes[0].name;
                    return Err(told
                        .hint(format!("use --config {node}={config} to replace the configuration of a node"))
                        .into());
                }
                bare.into_iter().for_each(|at| named[at] = Some(PathBuf::from(config)));
            }
        }
    }
    Ok(named)
}

fn file_layer(path: &Path) -> anyhow::Result<Layer> {
    let Text { name, text, .. } = read_text(path)?;
    Ok(Layer { name, text, within: Vec::new() })
}

fn place_layer(text: &Text, prefix: &[&str], at: usize) -> Layer {
    let keys = prefix.iter().map(|key| (*key).to_owned());
    let within = keys.chain(["node".to_owned(), at.to_string(), "config".to_owned()]);
    Layer { name: text.name.clone(), text: text.text.clone(), within: within.collect() }
}

/// Reads each node's configuration from its layers, and inlines it in the scenario.
fn configure(
    mut scenario: Scenario,
    layers: impl Fn(usize, &Scenario) -> anyhow::Result<Vec<Layer>>,
) -> anyhow::Result<Plan> {
    let mut configs = Vec::new();
    for at in 0..scenario.nodes.len() {
        let (loaded, written) = config::load_layers(layers(at, &scenario)?).map_err(|problems| {
            eprintln!("{}\n", problems.render(styled()));
            let node = &scenario.nodes[at].name;
            UserError::new(format!("the configuration of node `{node}` has errors")).failure(Failure::BadConfig)
        })?;
        let node = &mut scenario.nodes[at];
        node.config_file = None;
        node.config = written;
        configs.push(loaded.config);
    }
    Ok(Plan { scenario, configs })
}
