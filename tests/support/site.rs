//! A site of real nodes, enrolled with the commands that an operator uses.

use std::{
    fs::File,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use super::{MILLPOND, Node, arguments, folder, free, run};

/// The directory and address of a node, whether it runs or not.
pub struct Place {
    folder: TempDir,
    /// Where its peers reach it: the same port at every start.
    pub listen: SocketAddr,
    /// The version that is installed here.
    pub program: PathBuf,
    pub name: &'static str,
    pub origin: String,
}

impl Place {
    fn new(program: &Path, name: &'static str) -> Place {
        Place { folder: folder(), listen: free(), program: program.to_owned(), name, origin: String::new() }
    }

    /// The first node of a site. It is started, because other nodes need it to join.
    pub fn found(site: &str, name: &'static str, config: &Path, set: &[&str]) -> (Place, Node) {
        Place::found_with(Path::new(MILLPOND), site, name, config, set)
    }

    fn found_with(program: &Path, site: &str, name: &'static str, config: &Path, set: &[&str]) -> (Place, Node) {
        let mut place = Place::new(program, name);
        let origin =
            run(Command::new(program).args(["site", "init", site, "--node", name, "--data"]).arg(place.data()));
        place.origin = origin.trim().to_owned();
        let node = place.start(config, set);
        (place, node)
    }

    /// Another node, admitted by the first.
    pub fn join(founder: &Place, name: &'static str) -> Place {
        let token = founder.invite();
        let mut place = Place::join_with(&token, name);
        place.program.clone_from(&founder.program);
        place
    }

    pub fn join_with(token: &str, name: &'static str) -> Place {
        let mut place = Place::new(Path::new(MILLPOND), name);
        let origin =
            run(Command::new(MILLPOND).args(["node", "join", token, "--name", name, "--data"]).arg(place.data()));
        place.origin = origin.trim().to_owned();
        place
    }

    pub fn invite(&self) -> String {
        run(Command::new(MILLPOND).args(["node", "invite", "--data"]).arg(self.data())).trim().to_owned()
    }

    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Starts its node. Its log goes to [`words`](Self::words).
    pub fn start(&self, config: &Path, set: &[&str]) -> Node {
        let name = format!("node.name={}", self.name);
        let listen = format!("site.listen={}", self.listen);
        let set: Vec<&str> = [listen.as_str(), name.as_str()].into_iter().chain(set.iter().copied()).collect();
        let mut command = Command::new(&self.program);
        arguments(&mut command, &self.data(), Some(config), &set);
        let log = File::options().create(true).append(true).open(self.log()).expect("a file");
        command.env("MILLPOND_LOG", "warn,millpond_cluster=debug,millpond_node=debug,millpond_cloud=debug").stderr(log);
        Node::launch(command)
    }

    /// The log of its nodes so far.
    pub fn words(&self) -> String {
        std::fs::read_to_string(self.log()).unwrap_or_default()
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let words = self.words();
            let last: Vec<&str> = words.lines().rev().take(40).collect();
            eprintln!("what {} said last:", self.name);
            last.iter().rev().for_each(|line| eprintln!("  {line}"));
        }
    }
}

/// Three nodes that all know each other.
pub fn three(config: &Path, set: &[&str]) -> ([Place; 3], [Node; 3]) {
    three_of(Path::new(MILLPOND), config, set)
}

/// The same with another version of the program.
pub fn three_of(program: &Path, config: &Path, set: &[&str]) -> ([Place; 3], [Node; 3]) {
    let (north, first) = Place::found_with(program, "mill", "north", config, set);
    let (south, west) = (Place::join(&north, "south"), Place::join(&north, "west"));
    let nodes = [first, south.start(config, set), west.start(config, set)];
    for node in &nodes {
        has_members(node, 3);
    }
    ([north, south, west], nodes)
}

/// Waits until a node sees `many` members up, itself included, and is linked to all of them.
pub fn has_members(node: &Node, many: u32) {
    node.wait_for("the members of the site", |node| {
        let (members, links) = (node.metric("millpond_site_members"), node.metric("millpond_site_links"));
        (members == f64::from(many) && links == f64::from(many - 1)).then_some(())
    });
}
