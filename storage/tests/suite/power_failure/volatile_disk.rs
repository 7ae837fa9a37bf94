//! A real directory that forgets, in a simulated power loss, any part of what was not synced.
//!
//! This module replaces `fsync` and `fdatasync` in the test program, and so in RocksDB. Each sync of a mounted
//! directory first records what has changed there. In a power loss, every unsynced sector, file length, creation,
//! rename and deletion survives or not, independently. Syncing a file does not sync its name.
//!
//! The seed decides the workload and the losses, but not the timing of background threads. So a failure keeps a copy of
//! the state from which the failing run started.
//!
//! Owner: the thread that calls [`Disk::run`]. Invariant: no sync completes while the directory is being read.

use std::collections::BTreeMap;
use std::ffi::{OsString, c_int, c_long};
use std::fs::{self, File};
use std::os::unix::fs::{DirEntryExt, FileExt, MetadataExt};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;

const SECTOR: usize = 512;
const ROOT: usize = 0;
/// Ends the delay of a background sync for which the workload itself waits.
const MAX_DELAY: Duration = Duration::from_millis(2);

static MOUNTS: Mutex<Vec<Arc<Mount>>> = Mutex::new(Vec::new());

#[unsafe(no_mangle)]
extern "C" fn fsync(file: c_int) -> c_int {
    sync(libc::SYS_fsync, file)
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    sync(libc::SYS_fdatasync, file)
}

fn sync(system_call: c_long, file: c_int) -> c_int {
    let link = format!("/proc/self/fd/{file}");
    let path = fs::read_link(&link).unwrap_or_default();
    let mount = MOUNTS.lock().unwrap().iter().find(|mount| path.starts_with(&mount.path)).cloned();
    // SAFETY: both system calls take only a file descriptor.
    let Some(mount) = mount else { return unsafe { libc::syscall(system_call, file) as c_int } };
    mount.sync(fs::metadata(link).unwrap().ino());
    0
}

/// Runs `test` with the seeds in `TINYKV_POWER_SEEDS`, such as `0..500`, or else with the first `default` ones.
pub fn for_each_seed(default: u64, test: impl Fn(u64)) {
    let seeds = std::env::var("TINYKV_POWER_SEEDS").map_or(0..default, |text| {
        let (start, end) = text.split_once("..").expect("TINYKV_POWER_SEEDS is a range");
        start.parse().unwrap()..end.parse().unwrap()
    });
    assert!(!seeds.is_empty(), "TINYKV_POWER_SEEDS contains no seed: a range excludes its end");
    let failed: Vec<u64> = seeds.filter(|seed| catch_unwind(AssertUnwindSafe(|| test(*seed))).is_err()).collect();
    assert!(failed.is_empty(), "{} seeds fail: {failed:?}; repeat one with TINYKV_POWER_SEEDS=N..N+1", failed.len());
}

/// SplitMix64.
#[derive(Clone)]
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) as usize % bound
    }

    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }
}

/// The nodes in a directory, by name.
type Entries = BTreeMap<OsString, usize>;

/// An atomic creation, deletion or rename.
#[derive(Clone)]
struct Change {
    removed: Option<OsString>,
    added: Option<(OsString, usize)>,
}

#[derive(Clone)]
enum Node {
    /// The synced content, then later versions.
    File(Vec<Vec<u8>>),
    Directory {
        synced: Entries,
        changes: Vec<Change>,
        current: Entries,
    },
}

impl Node {
    fn directory(entries: Entries) -> Self {
        Self::Directory { synced: entries.clone(), changes: Vec::new(), current: entries }
    }

    fn sync(&mut self) {
        match self {
            Self::File(versions) => drop(versions.drain(..versions.len() - 1)),
            Self::Directory { current, .. } => *self = Self::directory(std::mem::take(current)),
        }
    }

    fn lose_power(&mut self, random: &mut Random) {
        match self {
            Self::File(versions) if versions.len() > 1 => *versions = vec![torn(versions, random)],
            Self::File(_) => {}
            Self::Directory { synced, changes, .. } => {
                for Change { removed, added } in changes.drain(..).filter(|_| random.below(3) > 0) {
                    synced.retain(|name, _| Some(name) != removed.as_ref());
                    synced.extend(added);
                }
                *self = Self::directory(std::mem::take(synced));
            }
        }
    }
}

/// One of the versions of a file, or a mixture of them.
fn torn(versions: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
    let mut bytes = random.pick(versions).clone();
    if random.below(2) == 0 {
        return bytes;
    }
    bytes.clone_from(&versions[versions.len() - 1]);
    if random.below(2) == 0 {
        let (one, other) = (random.pick(versions).len(), bytes.len());
        bytes.resize(one.min(other) + random.below(one.abs_diff(other) + 1), 0);
    }
    let (unit, rarity) = (*random.pick(&[SECTOR, SECTOR, 8 * SECTOR]), *random.pick(&[1, 4, 50]));
    for (number, sector) in bytes.chunks_mut(unit).enumerate() {
        if random.below(rarity) == 0 {
            let old = random.pick(versions).get(number * unit..).unwrap_or_default();
            let len = old.len().min(sector.len());
            sector[..len].copy_from_slice(&old[..len]);
            sector[len..].fill(0);
        }
    }
    bytes
}

/// A file system, with the unsynced state of each file and directory.
#[derive(Clone)]
pub struct Disk {
    nodes: Vec<Node>,
    random: Random,
}

impl Disk {
    pub fn new(seed: u64) -> Self {
        Self { nodes: vec![Node::directory(Entries::new())], random: Random(!seed) }
    }

    /// Runs `process` in a directory with this content. Within `max_events` syncs and steps, or at its end, the power
    /// fails or the process is killed. What it does after that has no effect.
    pub fn run(&mut self, max_events: usize, process: impl FnOnce(&Mount)) {
        let temporary = tempfile::tempdir().unwrap();
        let (path, mut paths) = (temporary.path().canonicalize().unwrap(), BTreeMap::new());
        self.write_to(ROOT, &path, &mut paths);
        let open = |(node, path): (usize, PathBuf)| (path.metadata().unwrap().ino(), (node, File::open(path).unwrap()));
        let (inodes, events_left) = (paths.into_iter().map(open).collect(), 1 + self.random.below(max_events));
        let recorder = Mutex::new(Recorder { disk: self.clone(), inodes, events_left });
        let mount = Arc::new(Mount { path, recorder, stepped: Condvar::new(), owner: thread::current().id() });
        MOUNTS.lock().unwrap().push(mount.clone());
        let outcome = catch_unwind(AssertUnwindSafe(|| process(&mount)));
        MOUNTS.lock().unwrap().retain(|other| !Arc::ptr_eq(other, &mount));
        if let Err(panic) = outcome {
            let kept = tempfile::tempdir().unwrap().keep();
            self.write_to(ROOT, &kept, &mut BTreeMap::new());
            eprintln!("the failing run started from the state in {}", kept.display());
            resume_unwind(panic);
        }
        let mut recorder = mount.recorder.lock().unwrap();
        if recorder.events_left > 0 {
            recorder.record_all(&mount.path);
        }
        std::mem::swap(self, &mut recorder.disk);
        // After a kill, what was not synced remains at risk in the next run.
        if self.random.below(4) > 0 {
            self.nodes.iter_mut().for_each(|node| node.lose_power(&mut self.random));
        }
    }

    fn write_to(&self, node: usize, path: &Path, paths: &mut BTreeMap<usize, PathBuf>) {
        match (&self.nodes[node], paths.insert(node, path.to_owned())) {
            (Node::File(_), Some(original)) => fs::hard_link(original, path).unwrap(),
            (Node::File(versions), None) => fs::write(path, &versions[versions.len() - 1]).unwrap(),
            (Node::Directory { current, .. }, _) => {
                fs::create_dir_all(path).unwrap();
                current.iter().for_each(|(name, child)| self.write_to(*child, &path.join(name), paths));
            }
        }
    }
}

/// A [`Disk`] in use.
pub struct Mount {
    pub path: PathBuf,
    recorder: Mutex<Recorder>,
    stepped: Condvar,
    owner: ThreadId,
}

impl Mount {
    /// Lets the kernel write back, or the crash happen. Returns false after the crash; the last operation then counts
    /// as unacknowledged.
    pub fn step(&self) -> bool {
        let is_running = self.recorder.lock().unwrap().count_event(&self.path);
        self.stepped.notify_all();
        is_running
    }

    fn sync(&self, inode: u64) {
        let mut recorder = self.recorder.lock().unwrap();
        if thread::current().id() != self.owner {
            // A sync takes time, during which the workload continues.
            let end = recorder.events_left.saturating_sub(*recorder.disk.random.pick(&[0, 0, 2, 8, 20]));
            while recorder.events_left > end {
                let wait;
                (recorder, wait) = self.stepped.wait_timeout(recorder, MAX_DELAY).unwrap();
                if wait.timed_out() {
                    break;
                }
            }
        }
        if recorder.count_event(&self.path) {
            recorder.record_names(ROOT, &self.path);
            let Recorder { disk, inodes, .. } = &mut *recorder;
            if let Some((node, file)) = inodes.get(&inode) {
                record_content(&mut disk.nodes[*node], file);
                disk.nodes[*node].sync();
            }
        }
    }
}

struct Recorder {
    disk: Disk,
    /// The node of each inode. An open file stays readable after its deletion, and keeps its inode number.
    inodes: BTreeMap<u64, (usize, File)>,
    events_left: usize,
}

impl Recorder {
    /// Returns whether the crash is yet to come.
    fn count_event(&mut self, root: &Path) -> bool {
        if self.events_left == 1 || (self.events_left > 1 && self.disk.random.below(8) == 0) {
            self.record_all(root);
        }
        self.events_left = self.events_left.saturating_sub(1);
        self.events_left > 0
    }

    fn record_all(&mut self, root: &Path) {
        self.record_names(ROOT, root);
        self.inodes.values().for_each(|(node, file)| record_content(&mut self.disk.nodes[*node], file));
    }

    fn record_names(&mut self, node: usize, path: &Path) {
        if matches!(self.disk.nodes[node], Node::File(_)) {
            return;
        }
        let found = std::iter::repeat_with(|| self.list(path)).flatten().next().unwrap();
        found.iter().for_each(|(name, child)| self.record_names(*child, &path.join(name)));
        let Node::Directory { changes, current, .. } = &mut self.disk.nodes[node] else { unreachable!() };
        let mut gone: Vec<_> = current.iter().filter(|(name, _)| !found.contains_key(*name)).collect();
        for (name, child) in found.iter().filter(|(name, child)| current.get(*name) != Some(child)) {
            let removed = gone.iter().position(|(_, old)| *old == child).map(|at| gone.remove(at).0.clone());
            changes.push(Change { removed, added: Some((name.clone(), *child)) });
        }
        changes.extend(gone.into_iter().map(|(name, _)| Change { removed: Some(name.clone()), added: None }));
        *current = found;
    }

    /// `None` if another thread has removed an entry meanwhile.
    fn list(&mut self, path: &Path) -> Option<Entries> {
        let entries = fs::read_dir(path).into_iter().flatten().map(Result::unwrap);
        entries.map(|entry| Some((entry.file_name(), self.node_of(&entry)?))).collect()
    }

    fn node_of(&mut self, entry: &fs::DirEntry) -> Option<usize> {
        if let Some((node, _)) = self.inodes.get(&entry.ino()) {
            return Some(*node);
        }
        let file = match File::open(entry.path()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
            file => file.unwrap(),
        };
        let (metadata, nodes) = (file.metadata().unwrap(), &mut self.disk.nodes);
        let (node, _) = self.inodes.entry(metadata.ino()).or_insert_with(|| {
            nodes.push(if metadata.is_dir() { Node::directory(Entries::new()) } else { Node::File(vec![Vec::new()]) });
            (nodes.len() - 1, file)
        });
        Some(*node)
    }
}

fn record_content(node: &mut Node, file: &File) {
    let Node::File(versions) = node else { return };
    let mut bytes = vec![0; file.metadata().unwrap().len() as usize];
    let len = file.read_at(&mut bytes, 0).unwrap();
    bytes.truncate(len);
    if versions.last() != Some(&bytes) {
        versions.push(bytes);
    }
}
