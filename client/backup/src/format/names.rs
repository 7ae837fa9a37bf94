//! The paths of a backup's files, relative to the destination.
//!
//! Invariant: only a path that [`parse`] accepts is ever deleted, or read as a data file.

/// The file beside the chains of a series in which the operator has accepted that the data has shrunk.
pub(crate) const ACCEPTANCE: &str = "shrink-accepted.json";

/// A random id for an attempt, or for one run of the program.
pub(crate) fn new_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

pub(crate) fn is_id(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The directory of a backup.
pub(crate) fn directory(number: u32) -> String {
    format!("{number:06}")
}

/// The inverse of [`directory`].
pub(crate) fn number_of(name: &str) -> Option<u32> {
    name.parse().ok().filter(|number| *number != 0 && directory(*number) == name)
}

/// The directory of a chain in a series.
pub(crate) fn chain(number: u32) -> String {
    format!("chain-{}", directory(number))
}

/// The inverse of [`chain`].
pub(crate) fn chain_number_of(name: &str) -> Option<u32> {
    number_of(name.strip_prefix("chain-")?)
}

pub(crate) fn manifest(number: u32) -> String {
    format!("{}/manifest.json", directory(number))
}

pub(crate) fn plan(number: u32, attempt: &str) -> String {
    format!("{}/{attempt}/plan", directory(number))
}

/// A file whose name no other run uses.
pub(crate) fn of_run(number: u32, attempt: &str, run: &str, sequence: u64, extension: &str) -> String {
    format!("{}/{attempt}/{run}-{sequence:06}.{extension}", directory(number))
}

/// What a file in an attempt's directory is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Plan,
    Checkpoint,
    Data,
    Probe,
}

/// The attempt and role of a file of backup `number`; `None` for the manifest and for foreign files.
pub(crate) fn parse(number: u32, path: &str) -> Option<(&str, Role)> {
    let (attempt, name) = path.strip_prefix(&directory(number))?.strip_prefix('/')?.split_once('/')?;
    is_id(attempt).then_some((attempt, role_of(name)?))
}

/// Whether a file of backup `number` is its manifest, or belongs to one of its attempts.
pub(crate) fn is_own(number: u32, path: &str) -> bool {
    path == manifest(number) || parse(number, path).is_some()
}

/// Whether a backup's file can have this name, without its directories.
pub(crate) fn is_file_name(name: &str) -> bool {
    name == "manifest.json" || role_of(name).is_some()
}

/// Whether the directory of a chain, a backup or an attempt can have this name.
pub(crate) fn is_directory_name(name: &str) -> bool {
    chain_number_of(name).is_some() || number_of(name).is_some() || is_id(name)
}

fn role_of(name: &str) -> Option<Role> {
    if name == "plan" {
        return Some(Role::Plan);
    }
    let (run, rest) = name.split_once('-')?;
    let (sequence, role) = match rest.split_once('.')? {
        (sequence, "done") => (sequence, Role::Checkpoint),
        (sequence, "data") => (sequence, Role::Data),
        (sequence, "probe") => (sequence, Role::Probe),
        _ => return None,
    };
    (is_id(run) && sequence.parse::<u64>().is_ok()).then_some(role)
}
