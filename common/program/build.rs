//! Finds the commit of a release build, including one by `cargo install --git`.
//!
//! Other profiles do not ask git, because every commit would then rebuild the crates that depend on this one.

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // PROFILE is also "release" in `optimized`, which inherits from it.
    if env::var("PROFILE").as_deref() != Ok("release") || env::var("OPT_LEVEL").as_deref() != Ok("3") {
        return;
    }
    // A source archive may have been unpacked inside another project's repository.
    if git(&["ls-files", "--error-unmatch", "build.rs"]).is_none() {
        return;
    }
    if let Some(commit) = git(&["rev-parse", "--short=7", "HEAD"]) {
        println!("cargo::rustc-env=TINYKV_RELEASE_COMMIT={commit}");
    }
    // The reflog changes with every commit and checkout.
    if let Some(reflog) = git(&["rev-parse", "--path-format=absolute", "--git-path", "logs/HEAD"]) {
        println!("cargo::rerun-if-changed={reflog}");
    }
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
