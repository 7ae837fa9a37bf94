//! The settings of a run, from the variables of `make chaos`. All are checked before anything starts.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::Result;
use crate::faults::Kind;

/// The histories are kept in memory.
const MAX_MINUTES: f64 = 240.0;

pub struct Settings {
    /// No fault starts after this time.
    pub duration: Duration,
    pub seed: u64,
    /// Not empty.
    pub kinds: Vec<Kind>,
    pub out: PathBuf,
    /// The library of the crate `chaos-preload`.
    pub preload: PathBuf,
    /// Whether this process has a private mount namespace.
    pub may_mount: bool,
}

impl Settings {
    pub fn read(preload: PathBuf) -> Result<Self> {
        let minutes = |text: &str| text.parse().ok().filter(|minutes| *minutes > 0.0 && *minutes <= MAX_MINUTES);
        let minutes = variable("MINUTES", &format!("a number above 0, and at most {MAX_MINUTES}"), minutes)?;
        let seed = variable("SEED", "a whole number, such as 7", |text| text.parse().ok())?;
        let kind = |name: &str| Kind::ALL.into_iter().find(|kind| kind.name() == name.trim());
        let names = format!("some of {}", Kind::ALL.map(Kind::name).join(","));
        let kinds = variable("ONLY", &names, |text| text.split(',').map(kind).collect())?;
        let programs = ["tinykv", "tinykv-ctl", "tinykv-scheduler", "tinykv-server"];
        let has_all = |text: &str| programs.iter().all(|name| Path::new(text).join(name).is_file()).then_some(());
        variable("TINYKV_PROGRAMS", &format!("a directory with {}", programs.join(", ")), has_all)?;
        // The dynamic loader splits its list of libraries at these characters.
        if !preload.is_file() || preload.to_string_lossy().contains([' ', ':']) {
            let remedy = "set CARGO_TARGET_DIR to a path without spaces or colons";
            return Err(format!("cannot preload {}: {remedy}", preload.display()).into());
        }
        Ok(Self {
            duration: Duration::from_secs_f64(minutes.unwrap_or(5.0) * 60.0),
            seed: seed.unwrap_or_else(|| rand::random_range(0..1_000_000)),
            kinds: kinds.unwrap_or_else(|| Kind::ALL.to_vec()),
            out: std::env::var_os("OUT").ok_or("OUT is not set")?.into(),
            preload,
            may_mount: std::env::args().any(|argument| argument == "--own-disks"),
        })
    }
}

/// `None` if the variable is unset or empty.
fn variable<T>(name: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>, String> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty());
    text.map(|text| parse(&text).ok_or_else(|| format!("{name}={text} is invalid: expected {expected}"))).transpose()
}
