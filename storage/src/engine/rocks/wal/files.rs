//! Lists the files of a database, and finds its MANIFEST. Stateless.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use super::manifest::Manifest;

pub(super) const CURRENT: &str = "CURRENT";
/// CURRENT names this MANIFEST only while the database is being created.
pub(super) const FIRST_MANIFEST: u64 = 1;

pub(super) fn wal_name(number: u64) -> String {
    format!("{number:06}.log")
}

pub(super) fn manifest_name(number: u64) -> String {
    format!("MANIFEST-{number:06}")
}

/// The numbers of the files of each kind.
pub(super) struct Files {
    pub(super) wals: BTreeSet<u64>,
    pub(super) tables: BTreeSet<u64>,
    pub(super) manifests: BTreeSet<u64>,
    options: BTreeSet<u64>,
    /// The MANIFEST that CURRENT names.
    pub(super) current: Option<u64>,
}

impl Files {
    pub(super) fn list(database: &Path) -> io::Result<Self> {
        let names = fs::read_dir(database)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let names = names.collect::<io::Result<Vec<_>>>()?;
        let numbers = |prefix, suffix| names.iter().filter_map(|name| number(name, prefix, suffix)).collect();
        let current = if names.iter().any(|name| name == CURRENT) { fs::read(database.join(CURRENT))? } else { vec![] };
        Ok(Self {
            wals: numbers("", ".log"),
            tables: numbers("", ".sst"),
            manifests: numbers("MANIFEST-", ""),
            options: numbers("OPTIONS-", ""),
            current: number(&String::from_utf8_lossy(&current), "MANIFEST-", "\n"),
        })
    }

    /// The newest live WAL file that is missing, although its name was durable.
    pub(super) fn missing_wal(&self, manifest: &Manifest, database: &Path) -> Option<u64> {
        let Manifest { first_live, number, .. } = *manifest;
        // An open creates a WAL file, its MANIFEST, and then an OPTIONS file, for which it syncs the directory.
        let oldest = match first_live > number {
            true => Some(first_live),
            false if self.wals.range(first_live..number).next().is_some() => None,
            false => (self.options.last() > Some(&number)).then_some(number.saturating_sub(1)),
        };
        let mut live = oldest.into_iter().chain(manifest.files_after_flushes.range(first_live..).copied());
        live.rfind(|file| !self.wals.contains(file) && (*file < manifest.first_unsynced() || syncs_names(database)))
    }

    /// The MANIFEST that is still valid if a power loss has interrupted the open that created `missing`.
    ///
    /// RocksDB updates CURRENT before the name of the new MANIFEST is durable. It then writes an OPTIONS file, and
    /// only after that deletes or acknowledges anything.
    pub(super) fn manifest_before(&self, missing: u64) -> Option<u64> {
        if [&self.wals, &self.tables, &self.options].iter().any(|numbers| numbers.last() > Some(&missing)) {
            return None;
        }
        self.manifests.range(..=self.options.last().unwrap_or(&FIRST_MANIFEST)).next_back().copied()
    }
}

fn number(name: &str, prefix: &str, suffix: &str) -> Option<u64> {
    name.strip_prefix(prefix)?.strip_suffix(suffix)?.parse().ok()
}

/// Whether RocksDB syncs the directory, and so the names of unsynced files. On Btrfs it does not.
fn syncs_names(database: &Path) -> bool {
    let path = database.canonicalize().unwrap_or_default();
    let table = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mounts = table.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?.replace("\\040", " "), fields.next()?))
    });
    let mount = mounts.filter(|(point, _)| path.starts_with(point)).max_by_key(|(point, _)| point.len());
    mount.is_none_or(|(_, kind)| kind != "btrfs")
}
