//! The structure of the project: which crate may use what.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::Command,
};

use serde_json::Value;

use crate::support::{files, run, sources};

/// The crate that gives the program and all tests one set of features. It uses no package, so it may name every package.
const FEATURES: &str = "millpond-features";

/// The crates from the lowest to the highest, each with those that it may depend on besides `macros`, `core` and `plant`. `*`
/// stands for all before it.
const ARROWS: [(&str, &str); 25] = [
    ("macros", ""),
    ("core", ""),
    ("plant", ""),
    ("store", ""),
    ("mesh", ""),
    ("link", "mesh"),
    ("broker", ""),
    ("env", ""),
    ("payload", ""),
    ("query", ""),
    ("lake", "query"),
    ("client", "env"),
    ("api", "payload query"),
    ("gateway", "broker env payload query client api"),
    ("http", "env payload query client api gateway"),
    ("actors", "env payload query client api store mesh link"),
    // Sinks read the journal of the data plane, whose supervisor restarts them.
    ("connectors", "env payload query client api store gateway lake actors"),
    ("cluster", "env store query client api actors mesh link"),
    ("firmware", "env store query api actors mesh link cluster"),
    ("sql", "query lake actors"),
    ("cloud", "env store query api actors mesh link cluster lake sql"),
    ("floor", "env store query client api http actors mesh link cluster cloud"),
    ("node", "*"),
    ("sim", "*"),
    ("millpond", "*"),
];

/// The only crates that may name a package.
const OWNERS: [(&str, &str); 18] = [
    ("async-trait", "actors lake sql cluster sim"),
    ("rmp-serde", "core plant"),
    ("cel", "core"),
    ("redb", "store sim"),
    ("foca", "mesh"),
    ("automerge", "mesh"),
    ("ractor", "actors cluster"),
    ("parquet", "lake"),
    ("datafusion", "sql"),
    ("object_store", "lake sim"),
    ("zstd", "core lake firmware connectors"),
    ("axum", "http"),
    ("sonic-rs", "payload"),
    ("quinn", "cluster sim"),
    ("rustls", "cluster lake node sim"),
    ("clap", "millpond"),
    ("mdns-sd", "millpond"),
    ("tracing-subscriber", "millpond"),
];

/// What the pure crates can never name: runtimes, actors, networks, clocks, randomness. `jiff` is for calendars; their `clippy.toml` bans its clock.
const IMPURE: [&str; 16] = [
    "tokio",
    "tokio-util",
    "async-std",
    "smol",
    "futures",
    "futures-util",
    "ractor",
    "quinn",
    "mio",
    "hyper",
    "chrono",
    "time",
    "quanta",
    "rand",
    "getrandom",
    "uuid",
];
const PURE: [&str; 6] =
    ["millpond-core", "millpond-plant", "millpond-store", "millpond-mesh", "millpond-link", "millpond-broker"];

fn cargo(args: &[&str]) -> String {
    run(Command::new(env!("CARGO")).args(args).arg("--locked").current_dir(env!("CARGO_MANIFEST_DIR")))
}

/// Our crates, as cargo describes them.
fn packages() -> Vec<Value> {
    let metadata = cargo(&["metadata", "--format-version", "1", "--no-deps"]);
    let metadata: Value = serde_json::from_str(&metadata).expect("metadata is JSON");
    metadata["packages"].as_array().expect("a list").clone()
}

/// Direct dependencies of each of our crates, without those of tests.
fn dependencies() -> BTreeMap<String, Vec<String>> {
    let names = |package: &Value| {
        let all = package["dependencies"].as_array().expect("a list").iter();
        let normal = all.filter(|dependency| dependency["kind"].as_str() != Some("dev"));
        normal.map(|dependency| dependency["name"].as_str().expect("a name").to_string()).collect()
    };
    packages().iter().map(|package| (package["name"].as_str().expect("a name").to_string(), names(package))).collect()
}

fn short(name: &str) -> &str {
    name.strip_prefix("millpond-").unwrap_or(name)
}

fn is_listed(names: &str, name: &str) -> bool {
    names.split(' ').any(|listed| listed == short(name))
}

#[test]
fn crates_depend_only_along_the_arrows() {
    let place = |name: &str| ARROWS.iter().position(|(known, _)| *known == short(name));
    for (name, dependencies) in dependencies().into_iter().filter(|(name, _)| name != FEATURES) {
        let at = place(&name).unwrap_or_else(|| panic!("{name} has no line in ARROWS"));
        for dependency in
            dependencies.iter().filter(|dependency| dependency.starts_with("millpond") && *dependency != FEATURES)
        {
            let is_named = ARROWS[at].1 == "*"
                || is_listed("macros core plant", dependency)
                || is_listed(ARROWS[at].1, dependency);
            assert!(
                is_named && place(dependency).is_some_and(|below| below < at),
                "{name} must not depend on {dependency}"
            );
        }
    }
}

#[test]
fn only_tests_import_everything_of_their_parent() {
    for root in ["src", "actors", "cluster", "sim"] {
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join(root), &mut |path, text| {
            let is_test = ["tests", "tests.rs", "testing.rs", "golden.rs"]
                .iter()
                .any(|name| path.iter().any(|part| part == *name));
            assert!(is_test || !text.contains("\nuse super::*"), "{} must name what it imports", path.display());
        });
    }
}

#[test]
fn no_undecodable_record_becomes_an_empty_one() {
    for root in ["src", "actors", "cluster"] {
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join(root), &mut |path, text| {
            for line in text.lines().filter(|line| line.contains(".unwrap_or_default()")) {
                let decodes = line.contains("record::decode") || line.contains("decode_panes(");
                assert!(!decodes || path.ends_with("tests.rs"), "{} must use `Reader::decode`: {line}", path.display());
            }
        });
    }
}

/// Cargo would pass over them without a word.
#[test]
fn a_crate_that_turns_unit_tests_off_has_none() {
    for package in packages() {
        let targets = package["targets"].as_array().expect("a list");
        let Some(library) = targets.iter().find(|target| target["kind"][0] == "lib" && target["test"] == false) else {
            continue;
        };
        let root = Path::new(library["src_path"].as_str().expect("a path"));
        sources(root.parent().expect("a folder"), &mut |path, text| {
            let has_tests = text.contains("#[test]") || text.contains("#[tokio::test");
            assert!(!has_tests, "the tests in {} do not run: remove `test = false` from its manifest", path.display());
        });
    }
}

#[test]
fn packages_are_named_by_their_owners_only() {
    for (name, dependencies) in dependencies().into_iter().filter(|(name, _)| name != FEATURES) {
        for (package, owners) in OWNERS {
            let named = dependencies.iter().any(|dependency| dependency == package);
            assert!(!named || is_listed(owners, &name), "{name} must not name {package}");
        }
    }
}

#[test]
fn pure_crates_can_name_no_runtime_network_or_clock() {
    let dependencies = dependencies();
    for name in PURE {
        for dependency in &dependencies[name] {
            // foca gets its randomness from outside, by `rand`'s traits. Without features, that crate has no source.
            let lent = name == "millpond-mesh" && dependency == "rand";
            assert!(lent || !IMPURE.contains(&dependency.as_str()), "{name} must not name {dependency}");
        }
    }
    for root in [
        "actors/core/src",
        "actors/plant/src",
        "actors/store/src",
        "actors/broker/src",
        "cluster/mesh/src",
        "cluster/link/src",
    ] {
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join(root), &mut |path, text| {
            if path.ends_with("tests.rs") || path.ends_with("testing.rs") {
                return;
            }
            for clock in ["std::time::Instant", "SystemTime", "Instant::now", "std::thread", "std::net"] {
                assert!(!text.contains(clock), "{} names {clock}", path.display());
            }
        });
    }
}

/// Otherwise `cargo test` compiles again what `cargo run` has built, and `cargo test -p CRATE` what `cargo test` has.
#[test]
fn the_program_and_the_tests_of_every_crate_have_the_features_of_the_whole() {
    let packages = |choice: &[&str]| -> BTreeSet<String> {
        let tree = cargo(&[&["tree", "--prefix", "none", "--format", "{p} {f}"], choice].concat());
        tree.lines().filter(|line| !line.is_empty()).map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    };
    let whole = packages(&[]);
    let check = |choice: &[&str]| {
        let alone = packages(choice);
        let differing: Vec<_> = alone.difference(&whole).map(|line| line.split(' ').next()).collect();
        let needed: Vec<_> = whole.iter().filter(|line| differing.contains(&line.split(' ').next())).collect();
        assert!(differing.is_empty(), "for {choice:?}, tests/features/Cargo.toml must turn on: {needed:#?}");
    };
    check(&["--package", "millpond", "--edges", "no-dev"]);
    // The tests of `sql` have a build of their own, and the other two have none.
    for name in dependencies().into_keys().filter(|name| !is_listed("sql macros features", name)) {
        check(&["--package", &name]);
    }
}

#[test]
fn a_release_lacks_the_test_clock_of_tokio() {
    let release = "tree --features full --edges features,normal --invert tokio";
    assert!(!cargo(&Vec::from_iter(release.split(' '))).contains("test-util"));
}

/// A script counts as run if a test or `.ci/run` names it, directly or through other scripts. Comments do not count.
#[test]
fn every_script_is_run_by_something() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let code = |path: &Path| -> String {
        let text = std::fs::read_to_string(path).expect("a text");
        text.lines().filter(|line| !["#", "//"].iter().any(|mark| line.trim_start().starts_with(mark))).collect()
    };
    let mut callers =
        code(&root.join(".ci/run")) + &code(&root.join(".ci/steps.sh")) + &code(&root.join("src/console/package.json"));
    let mut scripts = Vec::new();
    for folder in ["deploy", "tests"] {
        files(&root.join(folder), &mut |path| {
            let name = path.file_name().and_then(|name| name.to_str()).expect("a name").to_owned();
            if name.ends_with(".rs") || name.starts_with("test_") && name.ends_with(".py") {
                callers += &code(path);
            } else if [".sh", ".py", ".js", ".mjs"].iter().any(|extension| name.ends_with(extension)) {
                scripts.push((name, code(path)));
            }
        });
    }
    let is_named = |name: &str, callers: &str| {
        callers.contains(name)
            || name.strip_suffix(".py").is_some_and(|module| callers.contains(&format!("from {module} import")))
    };
    while let Some(at) = scripts.iter().position(|(name, _)| is_named(name, &callers)) {
        callers += &scripts.remove(at).1;
    }
    let unused: Vec<_> = scripts.iter().map(|(name, _)| name).collect();
    assert!(unused.is_empty(), "nothing runs {unused:?}");
}
