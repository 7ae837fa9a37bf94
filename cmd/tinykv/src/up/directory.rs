//! The directory of a `tinykv up` cluster, and the ports that it remembers.
//!
//! Invariants: one process at a time owns the directory, and a store keeps its ports as long as they are free.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::DEFAULT_PORT;
use super::ports::Reservations;
use crate::error::{Error, Result};

pub const MAX_STORES: u16 = 20;
const LAYOUT_FILE: &str = "up.json";
const FIRST_STORE_PORT: u16 = 20160;
/// Clusters with different scheduler ports prefer different blocks of store ports, so that each can keep its own.
const PORT_BLOCKS: u16 = 20;
/// Where `--port 0` starts its search. The kernel would choose among the ports of outgoing connections, one of which
/// could take the port of a killed store.
const AUTOMATIC_PORTS: Range<u16> = 13_000..19_000;

/// The contents of [`LAYOUT_FILE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The scheduler's port.
    pub port: u16,
    pub stores: Vec<StorePorts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorePorts {
    pub grpc: u16,
    pub status: u16,
}

/// See the module.
pub struct Directory {
    path: PathBuf,
    layout: Layout,
    is_new: bool,
    _ports: Reservations,
    _lock: File,
}

impl Directory {
    /// Creates or opens the directory. A value that is not given is that of the last start.
    pub fn open(path: &Path, stores: Option<u16>, port: Option<u16>, store_port: Option<u16>) -> Result<Self> {
        let failed = |source| Error::File { path: path.to_owned(), source };
        let (mut ports, first_automatic) = (Reservations::default(), rand::random_range(AUTOMATIC_PORTS));
        let mut plan = |last| {
            let layout = Layout::plan(last, stores, port, first_automatic, |port| ports.reserve(port))?;
            match store_port {
                Some(first) => layout.with_stores_from(first, |port| ports.reserve(port)),
                None => Ok(layout),
            }
        };
        if !path.exists() {
            // A busy port must leave no directory behind.
            plan(None).map_err(Error::Usage)?;
            let absolute = std::path::absolute(path).map_err(failed)?;
            let created = absolute.ancestors().take_while(|ancestor| !ancestor.exists()).count();
            fs::create_dir_all(path).map_err(failed)?;
            // A new directory survives a power loss only once its parent is synced.
            let mut parents = absolute.ancestors().skip(1).take(created);
            parents.try_for_each(|parent| File::open(parent)?.sync_all()).map_err(failed)?;
        }
        let lock = File::open(path).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => {
                let remedy = "stop it, or pass another --data-dir and --port";
                return Err(Error::Usage(format!("another `tinykv up` runs in {}; {remedy}", path.display())));
            }
            Err(fs::TryLockError::Error(source)) => return Err(failed(source)),
        }
        let layout = plan(read_layout(path)?).map_err(Error::Usage)?;
        write_layout(path, &layout).and_then(|()| fs::create_dir_all(path.join("logs"))).map_err(failed)?;
        Ok(Self { path: path.to_owned(), layout, is_new: !path.join("scheduler").exists(), _ports: ports, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The number of replicas of each region, unless the user has set another.
    pub fn replicas(&self) -> usize {
        self.layout.stores.len().min(3)
    }

    /// Whether the store gets the id `index + 1` if the stores register in order. That holds until the first regions
    /// take ids from the same sequence.
    pub fn has_predictable_id(&self, index: usize) -> bool {
        self.is_new && index < self.replicas()
    }
}

impl Layout {
    /// The layout of this start, given that of the last one. For port 0, the search starts at `first_automatic`.
    fn plan(
        last: Option<Self>,
        stores: Option<u16>,
        port: Option<u16>,
        first_automatic: u16,
        mut reserve: impl FnMut(u16) -> bool,
    ) -> Result<Self, String> {
        let last_port = last.as_ref().map(|last| last.port);
        let last = last.unwrap_or(Self { port: DEFAULT_PORT, stores: Vec::new() });
        let (port, existing) = (port.unwrap_or(last.port), last.stores.len());
        let count = stores.map_or(existing.max(1), usize::from);
        if count < existing {
            return Err(format!(
                "this cluster has its data on {existing} stores, and cannot start with {count}; omit --stores, or pass \
                 another --data-dir"
            ));
        }
        if port != 0 && !reserve(port) {
            return Err(format!(
                "port {port} is in use or not permitted; stop what listens there, or pass another --port"
            ));
        }
        // The scheduler rejects a store on the last address of another one.
        let mut taken: BTreeSet<u16> = last.stores.iter().flat_map(|ports| [ports.grpc, ports.status]).collect();
        taken.insert(port);
        let block = match port {
            0 => first_automatic,
            _ => FIRST_STORE_PORT + port.abs_diff(DEFAULT_PORT) % PORT_BLOCKS * 2 * MAX_STORES,
        };
        let mut choose = |last: Option<u16>, first: u16| {
            let kept = last.filter(|&last| last != port && reserve(last));
            let chosen = kept.or_else(|| (first..=u16::MAX).find(|&next| !taken.contains(&next) && reserve(next)));
            taken.extend(chosen);
            chosen.ok_or_else(|| format!("no port from {first} on is free"))
        };
        let port = if port == 0 { choose(last_port, block)? } else { port };
        let stores = (0..count).map(|index| {
            let last = last.stores.get(index);
            let grpc = choose(last.map(|ports| ports.grpc), block)?;
            Ok(StorePorts { grpc, status: choose(last.map(|ports| ports.status), block + MAX_STORES)? })
        });
        Ok(Self { port, stores: stores.collect::<Result<_, String>>()? })
    }

    /// Gives the stores consecutive ports from `first` on.
    fn with_stores_from(mut self, first: u16, mut reserve: impl FnMut(u16) -> bool) -> Result<Self, String> {
        for (ports, grpc) in self.stores.iter_mut().zip(first..) {
            *ports = StorePorts { grpc, status: grpc + MAX_STORES };
            if let Some(port) = [ports.grpc, ports.status].into_iter().find(|&port| port == self.port || !reserve(port))
            {
                return Err(format!("port {port} is in use or not permitted; pass another --store-port"));
            }
        }
        Ok(self)
    }
}

/// The layout of the last start; `None` for an empty directory.
fn read_layout(directory: &Path) -> Result<Option<Layout>> {
    let path = directory.join(LAYOUT_FILE);
    match fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|error| {
            let example = r#"{"port":2379,"stores":[{"grpc":20160,"status":20180}]}"#;
            Error::Usage(format!(
                "{}: {error}; write it again, with an entry for each store: {example}",
                path.display()
            ))
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let entries =
                fs::read_dir(directory).map_err(|source| Error::File { path: directory.to_owned(), source })?;
            let is_foreign = |name: &str| !name.starts_with('.') && name != "lost+found";
            if entries.flatten().any(|entry| is_foreign(&entry.file_name().to_string_lossy())) {
                let cause = "is not empty, and `tinykv up` did not create it";
                return Err(Error::Usage(format!("{} {cause}; pass a new --data-dir", directory.display())));
            }
            Ok(None)
        }
        Err(source) if source.kind() == ErrorKind::NotADirectory => {
            Err(Error::File { path: directory.to_owned(), source })
        }
        Err(source) => Err(Error::File { path, source }),
    }
}

fn write_layout(directory: &Path, layout: &Layout) -> io::Result<()> {
    let temporary = directory.join(format!(".{LAYOUT_FILE}"));
    let mut file = File::create(&temporary)?;
    file.write_all(&serde_json::to_vec_pretty(layout)?)?;
    file.sync_all()?;
    fs::rename(temporary, directory.join(LAYOUT_FILE))?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ports(layout: &Layout) -> Vec<(u16, u16)> {
        layout.stores.iter().map(|ports| (ports.grpc, ports.status)).collect()
    }

    #[test]
    fn a_restart_keeps_the_stores_and_their_ports() {
        let first = Layout::plan(None, None, None, 13_000, |_| true).unwrap();
        assert_eq!((first.port, ports(&first)), (2379, vec![(20160, 20180)]));
        let grown = Layout::plan(Some(first), Some(3), Some(12379), 13_000, |_| true).unwrap();
        assert_eq!(ports(&grown), [(20160, 20180), (20161, 20181), (20162, 20182)]);
        assert_eq!(Layout::plan(Some(grown.clone()), None, None, 13_000, |_| true).unwrap(), grown);
        assert!(Layout::plan(Some(grown), Some(2), None, 13_000, |_| true).unwrap_err().contains("on 3 stores"));
    }

    #[test]
    fn port_0_takes_free_ports_and_keeps_them_if_it_can() {
        let first = Layout::plan(None, None, Some(0), 13_000, |port| port != 13_000).unwrap();
        assert_eq!((first.port, ports(&first)), (13_001, vec![(13_002, 13_020)]));
        let grown = Layout::plan(Some(first.clone()), Some(2), Some(0), 13_001, |_| true).unwrap();
        assert_eq!((grown.port, ports(&grown)), (13_001, vec![(13_002, 13_020), (13_003, 13_021)]));
        let moved = Layout::plan(Some(first.clone()), None, Some(0), 13_001, |port| port != 13_001).unwrap();
        assert_eq!((moved.port, moved.stores), (13_003, first.stores));
    }

    #[test]
    fn a_store_whose_port_is_busy_takes_one_that_no_member_has() {
        let last = Layout::plan(None, Some(2), None, 13_000, |_| true).unwrap();
        let moved = Layout::plan(Some(last), None, Some(20162), 13_000, |port| port != 20160).unwrap();
        let all: BTreeSet<u16> = ports(&moved).into_iter().flat_map(<[u16; 2]>::from).chain([20160, 20162]).collect();
        assert_eq!((all.len(), moved.stores[1].grpc), (6, 20161));
        assert!(Layout::plan(None, None, None, 13_000, |port| port != 2379).unwrap_err().contains("--port"));
    }

    #[test]
    fn chosen_store_ports_are_used_exactly_or_refused() {
        let layout = Layout::plan(None, Some(2), None, 13_000, |_| true).unwrap();
        let chosen = layout.clone().with_stores_from(7000, |_| true).unwrap();
        assert_eq!(chosen.stores[1], StorePorts { grpc: 7001, status: 7021 });
        assert!(layout.clone().with_stores_from(7000, |port| port != 7021).unwrap_err().contains("port 7021"));
        assert!(layout.with_stores_from(2378, |_| true).unwrap_err().contains("port 2379"));
    }
}
