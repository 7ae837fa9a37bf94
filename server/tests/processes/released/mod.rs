//! The two compatibility promises, checked against the records in `tests/released`: programs written for a release keep
//! working, and its data opens.

mod data;
mod grpc;
mod interfaces;

use std::path::{Path, PathBuf};

const RELEASES: [&str; 2] = ["97be2a8", "a417eff"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("server is a directory of the workspace")
}

fn record(name: &str) -> PathBuf {
    root().join("tests/released").join(name)
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
