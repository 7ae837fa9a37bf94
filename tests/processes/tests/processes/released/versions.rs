//! Reads the manual's table of releases, and checks it against the programs.

use std::sync::LazyLock;

use test_cluster::process::command;

use super::{read, record, root};

const PAGE: &str = "docs/reference/versions.md";

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    pub commit: &'static str,
    version: [u32; 3],
    /// The newest data format that it supports.
    pub format: u32,
    /// The newest backup format that it supports, if it has backups.
    backup_format: Option<u32>,
    has_rolling_upgrade: bool,
}

impl Release {
    pub fn of(commit: &str) -> Self {
        let found = releases().into_iter().find(|release| release.commit == commit);
        found.unwrap_or_else(|| panic!("{PAGE} does not list {commit}"))
    }

    fn parse(row: &'static str) -> Option<Self> {
        let cells: Vec<_> = row.trim_matches('|').split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        let [commit, version, format, backup_format, upgrade] = cells[..] else { return None };
        Some(Self {
            commit,
            version: parse_version(version)?,
            format: format.parse().ok()?,
            backup_format: if backup_format == "none" { None } else { Some(backup_format.parse().ok()?) },
            has_rolling_upgrade: upgrade == "rolling",
        })
    }
}

fn parse_version(text: &str) -> Option<[u32; 3]> {
    text.split('.').map(|number| number.parse().ok()).collect::<Option<Vec<u32>>>()?.try_into().ok()
}

/// The releases from the oldest on, then the current tree.
fn rows() -> Vec<Release> {
    static TEXT: LazyLock<String> = LazyLock::new(|| read(&root().join(PAGE)));
    let rows = TEXT.lines().filter(|line| line.starts_with('|')).skip(2);
    rows.map(|row| Release::parse(row).unwrap_or_else(|| panic!("{PAGE} has an invalid row: {row}"))).collect()
}

pub fn releases() -> Vec<Release> {
    let mut rows = rows();
    assert_eq!(rows.pop().map(|row| row.commit), Some("current"), "the last row of {PAGE}");
    rows
}

/// The last backup format before the first that `tinykv` rejects as too new.
fn newest_backup_format() -> Option<u32> {
    let chain = tempfile::tempdir().expect("a directory");
    let backup = chain.path().join("000001");
    std::fs::create_dir(&backup).expect("a directory");
    (1..100).find(|format| {
        std::fs::write(backup.join("manifest.json"), format!("{{\"format\":{}}}", format + 1)).expect("a manifest");
        let output = command("tinykv").args(["backup", "--verify"]).arg(chain.path()).output().expect("run tinykv");
        String::from_utf8_lossy(&output.stderr).contains("has a newer format")
    })
}

#[test]
fn the_last_row_describes_the_current_programs() {
    let row = rows().pop().expect("a row");
    assert_eq!(
        (Some(row.version), row.format, row.backup_format),
        (parse_version(env!("CARGO_PKG_VERSION")), proto::format::CURRENT, newest_backup_format()),
        "the programs have another version, data format or backup format; update the last row of {PAGE}"
    );
}

#[test]
fn a_format_rises_only_with_the_version() {
    // a00e504a was released with new formats under its predecessor's version.
    for pair in rows().windows(2).filter(|pair| pair[1].commit != "a00e504a") {
        let (old, new) = (pair[0], pair[1]);
        assert!(
            new.version > old.version || (new.format, new.backup_format) == (old.format, old.backup_format),
            "a format changes from {old:?} to {new:?}; raise the version in Cargo.toml and in {PAGE}"
        );
    }
}

#[test]
fn each_release_has_its_data_and_backups_recorded() {
    for Release { commit, backup_format, .. } in releases() {
        for archive in ["data.tar.xz"].into_iter().chain(backup_format.map(|_| "backup.tar.xz")) {
            assert!(record(commit).join(archive).is_file(), "add {archive} to tests/released/{commit}");
        }
    }
}

#[test]
fn each_rolling_upgrade_has_tests() {
    let rolling = releases().into_iter().filter(|release| release.has_rolling_upgrade);
    let commits: Vec<_> = rolling.map(|release| release.commit).collect();
    assert_eq!(commits, super::rolling::TESTED, "{PAGE} and `upgrades!` must list the same releases");
}
