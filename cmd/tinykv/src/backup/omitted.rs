//! The backup commands of a build without the feature `backup`, which `make cluster` provides first.
//!
//! Invariant: each command fails with the remedy, whatever its arguments.

use std::ffi::OsString;

use clap::Args;

use crate::error::{Error, Result};

pub type Restore = Backup;

#[derive(Args, Debug)]
pub struct Backup {
    #[arg(hide = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

#[derive(Args, Debug)]
pub struct BackupKey {
    #[command(flatten)]
    arguments: Backup,
}

impl Backup {
    pub async fn run(&self, _keyspace: Option<String>, _connect: impl Future) -> Result<()> {
        Err(omitted())
    }
}

impl BackupKey {
    pub fn run(&self) -> Result<()> {
        Err(omitted())
    }
}

fn omitted() -> Error {
    let remedy = "wait for `make cluster` to finish, or run `make build`";
    Error::Usage(format!("this program was built without the feature `backup`; {remedy}"))
}
