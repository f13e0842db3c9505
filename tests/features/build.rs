//! Tells the library whether the build is optimized. Cargo also applies `[build-dependencies]` only to a package with a build script.

#[expect(clippy::disallowed_methods, reason = "it runs on the machine that builds")]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=OPT_LEVEL={}", std::env::var("OPT_LEVEL").expect("Cargo sets it"));
}
