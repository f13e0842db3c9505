//! The configuration: one typed TOML tree, read once at the start and passed by value.
//!
//! Loading has five steps, each of which reports all its problems with line and column: parse the text (`tree`), apply
//! the `--set` values, compare keys and types with the JSON schema of [`Config`] (`schema`), deserialize the struct,
//! and check it as a whole (`meaning`). The reference page and the schema are generated from the same types.

mod meaning;
mod problem;
mod quotas;
mod reference;
mod stored;
mod tree;

use std::path::{Path, PathBuf};

pub use millpond_node::config::{Config, LogFormat, LogSettings};
use millpond_node::config::{NodeSettings, schema};
use millpond_payload::tables;
pub use problem::{Problem, Problems};
pub use reference::{json_schema, reference_page};
use tree::{Source, Tree};

use crate::world::os;

/// A configuration without errors, and its warnings.
#[derive(Debug)]
pub struct Loaded {
    pub config: Config,
    pub warnings: Problems,
}

/// Reads the file (`None`: all defaults) and applies the `--set` values in order.
///
/// # Errors
/// All problems of the file and of the `--set` values, including warnings.
pub fn load(file: Option<&Path>, sets: &[String]) -> Result<Loaded, Problems> {
    load_with(file, sets, |_, _, _| {})
}

/// The same for `validate`, which also checks against the data directory. A starting node checks against its store
/// instead, because the files beside it may be older.
///
/// # Errors
/// As for [`load`].
pub fn validate(file: &Path, sets: &[String]) -> Result<Loaded, Problems> {
    load_with(Some(file), sets, stored::schemas)
}

/// Like [`validate`], and tries the entries of the site too. That reads the journal.
///
/// # Errors
/// As [`load`].
pub fn validate_with_entries(file: &Path, sets: &[String]) -> Result<Loaded, Problems> {
    load_with(Some(file), sets, |config, tree, problems| {
        stored::schemas(config, tree, problems);
        stored::entries(config, problems);
        stored::sites(config, problems);
    })
}

/// What the launcher needs of a configuration.
pub struct Launch {
    pub data: PathBuf,
    pub has_keys: bool,
}

/// It checks nothing else, because the file may have the keys of a later version. `None` when it is not TOML.
pub fn launch(file: Option<&Path>, sets: &[String]) -> Option<Launch> {
    let text = file.map(read_text).transpose().ok()?;
    let (tree, problems) = parse("", text.as_deref().unwrap_or_default(), sets);
    let json = problems.is_empty().then(|| tree.root.to_json())?;
    Some(Launch {
        data: json["node"]["data"].as_str().map_or_else(|| NodeSettings::default().data, PathBuf::from),
        has_keys: json["update"]["keys"].as_array().is_some_and(|keys| !keys.is_empty()),
    })
}

/// Further checks of a configuration.
type Checks = fn(&Config, &Tree, &mut Vec<Problem>);

fn load_with(file: Option<&Path>, sets: &[String], more: Checks) -> Result<Loaded, Problems> {
    let text = match file {
        None => None,
        Some(path) => Some(read_text(path)?),
    };
    let name = file.map_or("defaults".to_owned(), |path| path.display().to_string());
    let (tree, problems) = parse(&name, text.as_deref().unwrap_or_default(), sets);
    read(tree, problems, |config, tree, problems| {
        quotas::fit_to_disk(config, tree, problems);
        more(config, tree, problems);
    })
}

/// Reads a file that must be UTF-8, as TOML is. A byte order mark is skipped.
///
/// # Errors
/// When it cannot be read, or is in another encoding: its names would match nothing.
pub fn read_text(path: &Path) -> Result<String, Problems> {
    let bytes = os::read(path).map_err(|error| Problems::unreadable(path, &error))?;
    tables::utf8(bytes).map_err(|found| Problems::not_utf8(path, found))
}

/// Like [`load`], on text that is called `name` in messages.
#[cfg(test)]
pub fn load_text(name: &str, text: &str, sets: &[String]) -> Result<Loaded, Problems> {
    let (tree, problems) = parse(name, text, sets);
    read(tree, problems, |_, _, _| {})
}

fn parse(name: &str, text: &str, sets: &[String]) -> (Tree, Vec<Problem>) {
    let mut problems = Vec::new();
    let mut tree = Tree::new(Source { name: name.to_owned(), text: text.to_owned() }, &mut problems);
    for set in sets {
        tree.set(set, &mut problems);
    }
    (tree, problems)
}

/// A text that holds a configuration, or a part of one, under the keys `within` (numbers, in arrays).
#[derive(Clone, Debug)]
pub struct Layer {
    pub name: String,
    pub text: String,
    pub within: Vec<String>,
}

/// Merges texts, later ones overriding earlier ones, and reads the result. Also returns it without defaults.
///
/// # Errors
/// As for [`load`]; each problem is shown in the text that it comes from.
pub fn load_layers(layers: Vec<Layer>) -> Result<(Loaded, toml::Table), Problems> {
    let mut problems = Vec::new();
    let mut tree = Tree::new(Source { name: "defaults".to_owned(), text: String::new() }, &mut problems);
    for layer in layers {
        tree.lay(Source { name: layer.name, text: layer.text }, &layer.within, &mut problems);
    }
    let written = toml::Table::try_from(tree.root.to_json());
    let loaded = read(tree, problems, |_, _, _| {})?;
    let unwritten = |error: toml::ser::Error| Problems {
        sources: Vec::new(),
        list: vec![Problem::error("MP0304", error.to_string())],
    };
    Ok((loaded, written.map_err(unwritten)?))
}

/// A rule, a window or the like, as it was written, without comments.
#[derive(Debug)]
pub struct Definition {
    /// The section that contains it.
    pub kind: String,
    pub name: String,
    pub text: String,
}

/// Reads files that hold only what a site shares, in the syntax of a configuration, and validates them together.
///
/// # Errors
/// As for [`load`]; each problem is shown in the file that it comes from.
pub fn load_definitions(files: &[PathBuf]) -> Result<Vec<Definition>, Problems> {
    let mut problems = Vec::new();
    let mut tree = Tree { sources: Vec::new(), root: tree::Node { place: None, kind: tree::Kind::Table(Vec::new()) } };
    for path in files {
        match read_text(path) {
            Ok(text) => tree.gather(Source { name: path.display().to_string(), text }, &mut problems),
            Err(found) => found.move_into(&mut tree.sources, &mut problems),
        }
    }
    use millpond_node::config::entries;
    let json = tree.root.to_json();
    for key in entries::rest_of(&json) {
        let message = format!("`{key}` configures a single node, and cannot be rolled out to sites");
        let section = tree.root.entries().iter().find(|entry| key.split('.').next() == Some(&entry.key));
        let hint = format!("you can roll out lists such as [[rules]], of {}", entries::kinds().join(", "));
        problems.push(
            Problem::error("MP0302", message).at(section.and_then(|entry| entry.key_place.clone())).hint(Some(hint)),
        );
    }
    let text = |value| toml::Table::try_from(value).and_then(|table| toml::to_string(&table)).unwrap_or_default();
    let written = entries::of_tree(&json)
        .into_iter()
        .map(|of| Definition { kind: of.kind, name: of.name, text: text(of.value) })
        .collect();
    // Only a site can check the other entries, because they may refer to its own.
    if let tree::Kind::Table(sections) = &mut tree.root.kind {
        sections.retain(|section| millpond_mesh::definitions::order::KINDS.contains(&section.key.as_str()));
    }
    // Warnings are about a node's listeners, which definitions do not have.
    read(tree, problems, |_, _, _| {}).map(|_| written)
}

/// Line and column, from 1, of a dotted key (`fault[2].node`) in a text, or of its nearest parent.
pub fn locate(text: &str, dotted: &str) -> Option<(usize, usize)> {
    let tree = Tree::new(Source { name: String::new(), text: text.to_owned() }, &mut Vec::new());
    let before = text.get(..tree.find(dotted)?.span.start)?;
    let line = before.rsplit('\n').next().unwrap_or_default();
    Some((1 + before.matches('\n').count(), 1 + line.chars().count()))
}

/// `finish` completes and checks what needs more than the text.
fn read(
    mut tree: Tree,
    mut problems: Vec<Problem>,
    finish: impl FnOnce(&mut Config, &Tree, &mut Vec<Problem>),
) -> Result<Loaded, Problems> {
    let mut config = None;
    if problems.is_empty() {
        schema::check(&json_schema(), "", &mut tree.root, &tree.sources, &mut problems);
    }
    if problems.is_empty() {
        match Config::from_json(tree.root.to_json()) {
            Ok(mut read) => {
                meaning::check(&read, &tree, &mut problems);
                finish(&mut read, &tree, &mut problems);
                config = Some(read);
            }
            Err(error) => problems.push(Problem::error("MP0304", error.to_string())),
        }
    }
    let problems = Problems { sources: tree.sources, list: problems };
    match config {
        Some(config) if problems.errors() == 0 => Ok(Loaded { config, warnings: problems }),
        _ => Err(problems),
    }
}

#[cfg(test)]
mod tests;
