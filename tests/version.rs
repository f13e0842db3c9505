//! The program reports its version.

use std::process::Command;

use crate::support::{MILLPOND, folder, run};

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
#[ignore = "needs git, and a checkout with its repository"]
fn only_a_release_build_looks_up_its_commit() {
    let out = folder();
    let script = out.path().join("build");
    run(Command::new("rustc").args(["--edition=2024", "src/build.rs", "-o"]).arg(&script));
    let instructions = |profile: &str| {
        run(Command::new(&script).env("OUT_DIR", out.path()).env("PROFILE", profile).env_remove("MILLPOND_COMMIT"))
    };
    let commit = run(Command::new("git").args(["rev-parse", "--short=10", "HEAD"]));
    assert!(instructions("release").contains(&format!("cargo::rustc-env=MILLPOND_COMMIT={commit}")));
    let of_tests = instructions("debug");
    assert!(!of_tests.contains("HEAD") && !of_tests.contains(&commit), "{of_tests}");
}

#[test]
fn the_version_names_the_commit_of_its_build() {
    let expected = match option_env!("MILLPOND_COMMIT") {
        Some(commit) => format!("millpond {VERSION} ({commit})\n"),
        None => format!("millpond {VERSION}\n"),
    };
    assert_eq!(run(Command::new(MILLPOND).arg("version")), expected);
}

#[test]
fn the_changelog_and_the_deployments_have_the_version_of_the_program() {
    assert_eq!(run(Command::new(MILLPOND).arg("--version")), format!("millpond {VERSION}\n"));
    let heading = match VERSION.strip_suffix("-dev") {
        Some(coming) => format!("## {coming} (unreleased)"),
        None => format!("## {VERSION} ("),
    };
    assert!(include_str!("../CHANGELOG.md").starts_with(&format!("# Changelog\n\n{heading}")), "{heading}");
    assert!(include_str!("../deploy/helm/millpond/Chart.yaml").contains(&format!("version: {VERSION}\n")));
    assert!(include_str!("../deploy/nomad/millpond.nomad.hcl").contains(&format!("default = \"{VERSION}\"")));
}

#[test]
fn a_benchmark_warns_of_a_build_that_is_not_optimized() {
    let output = Command::new(MILLPOND).args(["bench", "idle", "--settle", "1s"]).output().expect("it runs");
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{warnings}");
    assert_eq!(warnings.contains("not an optimized build"), cfg!(debug_assertions), "{warnings}");
}
