//! Gives the program its commit, and the files of its console.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it runs on the machine that builds")]

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

fn main() -> io::Result<()> {
    name_commit();
    list_pages(Path::new(&std::env::var_os("OUT_DIR").expect("Cargo sets it")))
}

/// Writes `pages.rs`, and `manual.txt` with the path and the text of each page of `docs/`, each followed by a NUL.
fn list_pages(out: &Path) -> io::Result<()> {
    let mut files = Vec::new();
    for folder in ["src/console/built", "docs"] {
        println!("cargo::rerun-if-changed={folder}");
        find(Path::new(folder), &mut files)?;
    }
    files.sort();
    files.push(out.join("manual.txt"));
    let mut manual = String::new();
    let mut pages = String::new();
    for file in files {
        let media_type = match file.extension().and_then(|extension| extension.to_str()) {
            Some("md") => {
                let name = file.strip_prefix("docs").unwrap_or(&file).display();
                manual += &format!("{name}\0{}\0", fs::read_to_string(&file)?);
                continue;
            }
            Some("html") => "text/html; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("txt") => "text/plain; charset=utf-8",
            Some("svg") => "image/svg+xml",
            Some("webp") => "image/webp",
            _ => continue,
        };
        let name = file.file_name().unwrap_or_default();
        let path = std::path::absolute(&file)?;
        pages +=
            &format!("Page {{ name: {name:?}, media_type: {media_type:?}, content: include_bytes!({path:?}) }},\n");
    }
    fs::write(out.join("manual.txt"), manual)?;
    fs::write(out.join("pages.rs"), format!("&[{pages}]"))
}

fn find(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            find(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}

/// Finds the commit that `millpond version` names: in `MILLPOND_COMMIT`, or for a release build in the checkout.
fn name_commit() {
    println!("cargo::rerun-if-env-changed=MILLPOND_COMMIT");
    // Otherwise each commit would build the program again before the next test.
    if std::env::var_os("PROFILE").is_none_or(|profile| profile != "release") {
        return;
    }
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
