//! Finds the commit that `millpond version` names: in `MILLPOND_COMMIT`, or else in the checkout.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it runs on the machine that builds")]

use std::{path::Path, process::Command};

fn main() {
    println!("cargo::rerun-if-env-changed=MILLPOND_COMMIT");
    // Unpacked sources can lie within the checkout of another project.
    if std::env::var_os("MILLPOND_COMMIT").is_some() || !Path::new(".git").exists() {
        return;
    }
    let Some(commit) = git(&["rev-parse", "--short=10", "HEAD"]) else { return };
    println!("cargo::rustc-env=MILLPOND_COMMIT={commit}");
    let branch = git(&["symbolic-ref", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Cargo treats a missing file as changed in every build.
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
