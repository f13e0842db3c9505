//! The first minutes with a node: `millpond setup`, and a configuration that changes while the node runs.

use std::{
    os::unix::{fs::PermissionsExt, net::UnixDatagram},
    path::Path,
    process::{Command, Output, Stdio},
    time::Duration,
};

use crate::support::{MILLPOND, Node, folder, free, run, write};

const PORTS: [&str; 4] = ["--set", "mqtt.listen=127.0.0.1:0", "--set", "http.listen=127.0.0.1:0"];

fn setup(home: &Path, more: &[&str]) -> Output {
    setup_in("UTC", home, more)
}

/// On a machine with this time zone.
fn setup_in(zone: &str, home: &Path, more: &[&str]) -> Output {
    let mut command = Command::new(MILLPOND);
    command.env("TZ", zone);
    let (config, data) = (home.join("conf/edge.toml"), home.join("data"));
    command.args(["setup", "--yes", "--config"]).arg(config).arg("--data").arg(data).args(more);
    command.stdin(Stdio::null()).output().expect("it runs")
}

fn edge(home: &Path) -> Command {
    let mut command = Command::new(MILLPOND);
    let config = home.join("conf/edge.toml");
    let text = std::fs::read_to_string(&config).expect("a configuration");
    let free_ports = text.replace("0.0.0.0:8883", "127.0.0.1:0").replace("0.0.0.0:8443", "127.0.0.1:0");
    std::fs::write(&config, free_ports).expect("written");
    command.args(["edge", "--config"]).arg(config).args(PORTS);
    command
}

/// The status of a request with a user name and a password.
fn login(node: &Node, user: &str, password: &str) -> u16 {
    let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).build().into();
    let body = serde_json::json!({ "user": user, "password": password }).to_string();
    let request = agent.post(format!("http://{}/v1/session", node.http)).header("content-type", "application/json");
    request.send(body).expect("an answer").status().as_u16()
}

#[test]
fn setup_makes_a_node_with_a_login_that_it_shows_once() {
    let home = folder();
    let first = setup(home.path(), &["--name", "press-hall"]);
    let shown = String::from_utf8(first.stdout).expect("text");
    assert!(first.status.success(), "{shown}{}", String::from_utf8_lossy(&first.stderr));
    let word = |key: &str| shown.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next());
    let (user, password) = (word("User ").expect("a user"), word("Password ").expect("a password"));
    let config = home.path().join("conf/edge.toml");
    let text = std::fs::read_to_string(&config).expect("a configuration");
    assert!(!text.contains("password_hash") && text.contains("name = \"press-hall\""), "{text}");
    assert_eq!(std::fs::metadata(&config).expect("its mode").permissions().mode() & 0o077, 0);

    // A second call neither replaces the configuration nor shows a password.
    let again = setup(home.path(), &[]);
    assert!(again.status.success() && again.stdout.is_empty());
    assert_eq!(std::fs::read_to_string(&config).expect("a configuration"), text);

    let node = Node::launch(edge(home.path()));
    assert_eq!((login(&node, user, password), login(&node, user, "secret")), (200, 401));
    // Commands on this machine need no login.
    assert!(ask(&node, home.path(), &["devices"]).status.success());
}

fn ask(node: &Node, home: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(MILLPOND);
    command.args(arguments).args(["--url", &format!("http://{}", node.http), "--data"]).arg(home.join("data"));
    command.output().expect("it runs")
}

#[test]
fn users_are_added_exported_and_removed_while_the_node_runs() {
    let home = folder();
    assert!(setup(home.path(), &["--local"]).status.success());
    let node = Node::launch(edge(home.path()));
    let printed = |arguments: &[&str]| {
        let done = ask(&node, home.path(), arguments);
        assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).expect("text")
    };
    let password = printed(&["user", "add", "anna", "--role", "operator"]);
    assert!(!ask(&node, home.path(), &["user", "add", "anna"]).status.success());
    printed(&["user", "set", "anna", "role=viewer"]);

    // An export has no secrets, and applying it keeps them.
    let (exported, file) = (printed(&["config", "export"]), home.path().join("site.toml"));
    assert!(exported.contains("viewer") && !exported.contains("windows") && !exported.contains("argon2"), "{exported}");
    std::fs::write(&file, exported).expect("written");
    printed(&["config", "apply", file.to_str().expect("text"), "--prune"]);
    assert_eq!(login(&node, "anna", password.trim()), 200);

    printed(&["user", "remove", "anna"]);
    assert_eq!(login(&node, "anna", password.trim()), 401);
}

#[test]
fn a_node_that_joins_gets_no_user_and_the_command_can_be_repeated() {
    let (first, second) = (folder(), folder());
    assert!(setup(first.path(), &["--local", "--name", "north"]).status.success());
    let mut command = edge(first.path());
    command.args(["--set", "site.listen=127.0.0.1:0"]);
    let _north = Node::launch(command);
    let mut invite = Command::new(MILLPOND);
    let invited = invite.args(["node", "invite", "--data"]).arg(first.path().join("data")).output().expect("it runs");
    assert!(invited.status.success(), "{}", String::from_utf8_lossy(&invited.stderr));
    let invitation = String::from_utf8_lossy(&invited.stdout);

    assert_eq!(setup(second.path(), &["--cloud", invitation.trim()]).status.code(), Some(65));
    for _ in 0..2 {
        let joined = setup(second.path(), &["--name", "south", "--join", invitation.trim()]);
        assert!(joined.status.success(), "{}", String::from_utf8_lossy(&joined.stderr));
        assert!(!String::from_utf8_lossy(&joined.stdout).contains("Password"));
    }
}

/// A node of `setup`, and the address of its listener with TLS.
struct Secured {
    node: Node,
    url: String,
}

impl Secured {
    fn start(home: &Path) -> Secured {
        let https = free();
        let mut command = edge(home);
        command.args(["--set", "site.listen=127.0.0.1:0", "--set", &format!("http.listeners.0.listen={https}")]);
        Secured { node: Node::launch(command), url: format!("https://{https}") }
    }

    /// Whether a client that trusts only this authority gets a response. `home` has the token.
    fn is_trusted_by(&self, authority: &Path, home: &Path) -> bool {
        let mut command = Command::new(MILLPOND);
        command
            .args(["devices", "--url", &self.url, "--authority"])
            .arg(authority)
            .arg("--data")
            .arg(home.join("data"));
        command.output().expect("it runs").status.success()
    }
}

/// Runs a command on the data directory, and returns what it prints.
fn on_data(home: &Path, arguments: &[&str]) -> String {
    run(Command::new(MILLPOND).args(arguments).arg("--data").arg(home.join("data")))
}

fn saved_authority(home: &Path, name: &str, more: &[&str]) -> std::path::PathBuf {
    write(home, name, &on_data(home, &[&["certificate", "authority"], more].concat()))
}

#[test]
fn a_new_node_has_a_certificate_of_the_authority_that_setup_names() {
    let home = folder();
    let shown = String::from_utf8(setup(home.path(), &[]).stdout).expect("text");
    let authority = saved_authority(home.path(), "millpond.crt", &[]);
    let text = std::fs::read_to_string(&authority).expect("a file");
    let certified = millpond_cluster::identity::tls::Certified { certificate: text.clone(), key: String::new() };
    assert!(shown.contains(&certified.fingerprint().expect("a certificate")) && !text.contains("KEY"), "{shown}");

    let secured = Secured::start(home.path());
    assert!(secured.is_trusted_by(&authority, home.path()));
    let mut served = ureq::get(format!("http://{}/millpond.crt", secured.node.http)).call().expect("a response");
    assert_eq!(served.body_mut().read_to_string().expect("text"), text);
    // Commands on this machine trust it by themselves.
    on_data(home.path(), &["devices", "--url", &secured.url]);
}

#[test]
fn a_restart_keeps_the_certificate_for_which_a_browser_has_an_exception() {
    let home = folder();
    assert!(setup(home.path(), &[]).status.success());
    let file = home.path().join("data/identity/listeners.key");
    let certificates = [(); 2].map(|()| {
        let Secured { node, url } = Secured::start(home.path());
        on_data(home.path(), &["devices", "--url", &url]);
        node.wait_for("the file", |_| file.exists().then_some(()));
        node.terminate();
        std::fs::read(&file).expect("a file")
    });
    assert_eq!(certificates[0], certificates[1]);
}

#[test]
fn all_nodes_of_a_site_have_one_authority_also_after_it_is_replaced() {
    let first = folder();
    let second = folder();
    assert!(setup(first.path(), &["--name", "north"]).status.success());
    let authority = saved_authority(first.path(), "first.crt", &[]);
    let north = Secured::start(first.path());
    let invitation = on_data(first.path(), &["node", "invite"]);
    assert!(setup(second.path(), &["--name", "south", "--join", invitation.trim()]).status.success());
    let south = Secured::start(second.path());
    south.node.wait_for("the site's authority", |_| south.is_trusted_by(&authority, second.path()).then_some(()));
    assert!(north.is_trusted_by(&authority, first.path()));
    let exported = ask(&north.node, first.path(), &["config", "export"]).stdout;
    assert!(!String::from_utf8_lossy(&exported).contains("PRIVATE"));

    let next = saved_authority(second.path(), "next.crt", &["--replace"]);
    north.node.wait_for("the new authority", |_| north.is_trusted_by(&next, first.path()).then_some(()));
    assert!(!north.is_trusted_by(&authority, first.path()));
}

#[test]
fn a_listener_with_its_own_certificate_replaces_that_of_setup() {
    let home = folder();
    assert!(setup(home.path(), &[]).status.success());
    let own = run(Command::new(MILLPOND).args(["certificate", "server", "plant-1"]).current_dir(home.path()));
    let config = home.path().join("conf/edge.toml");
    let text = std::fs::read_to_string(&config).expect("a configuration") + &own;
    let https = free().to_string();
    std::fs::write(&config, text.replace("0.0.0.0:8443", &https)).expect("written");
    let secured = Secured { node: Node::launch(edge(home.path())), url: format!("https://{https}") };
    assert!(secured.is_trusted_by(&home.path().join("tls/authority.pem"), home.path()));
}

fn time_zone(node: &Node, home: &Path) -> Option<String> {
    let exported = String::from_utf8(ask(node, home, &["config", "export"]).stdout).expect("text");
    let exported: toml::Table = toml::from_str(&exported).expect("TOML");
    Some(exported.get("ingest")?.get("time_zone")?.as_str()?.to_owned())
}

#[test]
fn a_new_site_gets_the_time_zone_of_its_machine() {
    let home = folder();
    assert!(setup_in("America/Chicago", home.path(), &["--local"]).status.success());
    let node = Node::launch(edge(home.path()));
    assert_eq!(time_zone(&node, home.path()).as_deref(), Some("America/Chicago"));
}

#[test]
fn a_site_that_has_run_keeps_its_time_zone_and_its_users() {
    let home = folder();
    assert!(setup(home.path(), &["--local"]).status.success());
    Node::launch(edge(home.path())).terminate();
    std::fs::remove_file(home.path().join("conf/edge.toml")).expect("removed");
    let again = setup_in("America/Chicago", home.path(), &["--local"]);
    assert!(again.status.success() && !String::from_utf8_lossy(&again.stdout).contains("Password"));
    assert_eq!(time_zone(&Node::launch(edge(home.path())), home.path()), None);
}

#[test]
fn a_node_that_joins_later_brings_no_time_zone() {
    let first = folder();
    let second = folder();
    assert!(setup(first.path(), &["--name", "north"]).status.success());
    assert!(setup_in("America/Chicago", second.path(), &["--name", "south", "--user", "sam"]).status.success());
    let north = Secured::start(first.path()).node;
    Secured::start(second.path()).node.terminate();
    let invitation = on_data(first.path(), &["node", "invite"]);
    assert!(setup(second.path(), &["--join", invitation.trim()]).status.success());
    let _south = Secured::start(second.path());
    let has_sam = |node: &Node| {
        String::from_utf8_lossy(&ask(node, first.path(), &["config", "export"]).stdout).contains("\"sam\"")
    };
    north.wait_for("the entries of south", |node| has_sam(node).then_some(()));
    assert_eq!(time_zone(&north, first.path()), None);
}

#[test]
fn a_changed_configuration_applies_without_a_restart() {
    let home = folder();
    assert!(setup(home.path(), &[]).status.success());
    let node = Node::launch(edge(home.path()));
    let config = home.path().join("conf/edge.toml");
    let url = format!("http://{}", node.http);
    let reload = || {
        let mut command = Command::new(MILLPOND);
        command.args(["reload", "--url", &url, "--data"]).arg(home.path().join("data"));
        command.output().expect("it runs")
    };
    let text = std::fs::read_to_string(&config).expect("a configuration");
    let hash = millpond_gateway::auth::hash_password(b"correct horse", [1; 16]).expect("a hash");
    let more = format!(
        "{text}\n[[rules]]\nname = \"too-hot\"\nwhen = {{ type = \"threshold\", metric = \"t\", op = \">\", value = 80.0 }}\n\
         [[auth.users]]\nname = \"line-1\"\nrole = \"viewer\"\npassword_hash = \"{hash}\"\n[store]\nlinger = \"1s\"\n"
    );
    assert_eq!(login(&node, "line-1", "correct horse"), 401);
    std::fs::write(&config, more).expect("written");
    let done = reload();
    let shown = String::from_utf8_lossy(&done.stdout);
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let lines: Vec<Vec<&str>> =
        shown.lines().map(|line| line.split("  ").filter(|part| !part.is_empty()).map(str::trim).collect()).collect();
    assert_eq!(lines, [["applied", "auth.users"], ["applied", "rules"], ["needs a restart", "store.linger"]]);
    assert_eq!(login(&node, "line-1", "correct horse"), 200);

    // A file with errors changes nothing.
    std::fs::write(&config, "[store]\nlinger = 5\n").expect("written");
    let refused = reload();
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("millpond validate"));
    assert_eq!(login(&node, "line-1", "correct horse"), 200);
}

#[test]
fn systemd_learns_that_a_node_is_ready_alive_and_stopping() {
    let home = folder();
    assert!(setup(home.path(), &[]).status.success());
    let socket = UnixDatagram::bind(home.path().join("notify")).expect("a socket");
    socket.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    let mut command = edge(home.path());
    command.env("NOTIFY_SOCKET", home.path().join("notify")).env("WATCHDOG_USEC", "3000");
    let node = Node::launch(command);
    let next = || {
        let mut state = [0; 100];
        let length = socket.recv(&mut state).expect("a state");
        String::from_utf8_lossy(&state[..length]).into_owned()
    };
    assert_eq!((next(), next()), ("READY=1".to_owned(), "WATCHDOG=1".to_owned()));
    // The test keeps reading while the node stops, as systemd does: a sender waits while the socket's queue is full.
    let last = std::thread::scope(|scope| {
        let reader = scope.spawn(|| std::iter::repeat_with(next).find(|state| state != "WATCHDOG=1"));
        node.terminate();
        reader.join().expect("a reader")
    });
    assert_eq!(last.as_deref(), Some("STOPPING=1"));
}

#[test]
#[ignore = "needs script, which gives it a terminal"]
fn setup_asks_again_after_a_bad_answer() {
    let home = folder();
    let typed = "Press Hall\nPress-Hall\nyes\nyes\n\na/b\nanna\n\nBerlin/Europe\nEurope/Berlin\n";
    let typed = std::fs::File::open(write(home.path(), "typed", typed)).expect("a file");
    let mut terminal = Command::new("script");
    terminal.args(["-qec", "\"$MILLPOND\" setup --config edge.toml --data data", "/dev/null"]);
    let shown = run(terminal.env("MILLPOND", MILLPOND).current_dir(home.path()).stdin(typed));
    for question in ["Name of this node", "Name of the first user", "Time zone of the plant"] {
        assert_eq!(shown.matches(question).count(), 2, "{shown}");
    }
    let written = std::fs::read_to_string(home.path().join("edge.toml")).expect("a file");
    assert!(written.contains("\"Press-Hall\"") && written.contains("0.0.0.0:1883"), "{written}");
}
