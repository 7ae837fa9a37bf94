//! A cluster's data directory. `docs/lab/design/cluster-reference.md` lists its files.
//!
//! Invariants: the manifest and a member's engines appear by an atomic rename, so a kill leaves them complete or
//! absent. A member sends nothing before its `created` file is durable, and never gets new engines after that.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use design_stack::Layers;

use crate::member::Member;

/// The version of the directory's layout and of the journals. Format 2 writes a checkpoint in slices.
const FORMAT: &str = "2";
/// A directory gets the current format when this program is installed in it, before any process writes.
const READABLE_FORMATS: [&str; 2] = ["1", FORMAT];
const FORMAT_PREFIX: &str = "my-cluster-format=";
const MANIFEST: &str = "manifest";
const NEW_MANIFEST: &str = "manifest.new";

/// What all processes of a cluster agree on.
#[derive(Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The time of the cluster's creation in microseconds since 1970, which also identifies it.
    pub id: u64,
    /// The gateway's port. The nodes use those after it.
    pub port: u16,
    /// The value of `GIVEN`.
    pub given: String,
    /// [`Layers::data_format`] of the layers that wrote the data.
    pub data_format: String,
}

impl Manifest {
    pub fn address(&self, member: Member) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port + member.0 as u16).into()
    }

    pub fn layers(&self) -> Result<Layers> {
        Layers::from_given(&self.given).map_err(anyhow::Error::msg)
    }

    fn parse(text: &str) -> Option<Self> {
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        Some(Self {
            id: field("id=")?.parse().ok()?,
            port: field("port=")?.parse().ok()?,
            given: field("given=")?.to_owned(),
            data_format: field("data=")?.to_owned(),
        })
    }
}

#[derive(Clone)]
pub struct Directory(pub PathBuf);

impl Directory {
    /// Waits until no other command starts or stops processes here. Dropping the file releases the lock.
    pub fn lock(&self) -> Result<File> {
        let file = File::open(&self.0).with_context(|| format!("cannot open {}", self.0.display()))?;
        file.lock().with_context(|| format!("cannot lock {}", self.0.display()))?;
        Ok(file)
    }

    /// Whether a cluster has been created here. It fails if the directory holds something else.
    pub fn has_cluster(&self) -> Result<bool> {
        if fs::read_to_string(self.0.join(MANIFEST)).is_ok_and(|text| text.starts_with(FORMAT_PREFIX)) {
            return Ok(true);
        }
        let is_empty = match fs::read_dir(&self.0) {
            Ok(mut entries) => entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == NEW_MANIFEST)),
            Err(error) if error.kind() == ErrorKind::NotFound => true,
            Err(error) => bail!("cannot read {}: {error}", self.0.display()),
        };
        ensure!(is_empty, "{} has files, but no cluster; set DATA to a new or empty directory", self.0.display());
        Ok(false)
    }

    pub fn manifest(&self) -> Result<Manifest> {
        let name = self.0.display();
        ensure!(self.has_cluster()?, "there is no cluster in {name}; start one with `make my-cluster`");
        let text = fs::read_to_string(self.0.join(MANIFEST))?;
        let format = text[FORMAT_PREFIX.len()..].lines().next().unwrap_or_default();
        ensure!(
            READABLE_FORMATS.contains(&format),
            "{name} has format {format}, not {FORMAT}; delete it with `make my-clean`"
        );
        Manifest::parse(&text)
            .with_context(|| format!("{name} has a corrupted manifest; delete it with `make my-clean`"))
    }

    pub fn save(&self, Manifest { id, port, given, data_format }: &Manifest) -> Result<()> {
        let new = self.0.join(NEW_MANIFEST);
        fs::write(&new, format!("{FORMAT_PREFIX}{FORMAT}\nid={id}\nport={port}\ngiven={given}\ndata={data_format}\n"))
            .with_context(|| format!("cannot write {}", new.display()))?;
        self.rename_durably(&new, &self.0.join(MANIFEST))
    }

    /// The copy of this program that the processes run, so that a later build does not mix two versions.
    pub fn program(&self) -> PathBuf {
        self.0.join("my-cluster")
    }

    /// A member's file, such as `node-1.log`.
    pub fn file(&self, member: Member, extension: &str) -> PathBuf {
        self.0.join(member.to_string().replace(' ', "-")).with_extension(extension)
    }

    pub fn is_created(&self, member: Member) -> bool {
        self.file(member, "created").exists() || self.file(member, "").exists()
    }

    /// The gateway, the first nodes, and the nodes that were added.
    pub fn members(&self) -> Vec<Member> {
        let is_initial = |member: &Member| *member == Member::GATEWAY || Member::FIRST_NODES.contains(member);
        Member::all().filter(|member| is_initial(member) || self.is_created(*member)).collect()
    }

    /// The directory of a member's engines. At the member's first start, `create` fills it.
    pub fn engines(&self, member: Member, create: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
        let (path, new) = (self.file(member, ""), self.file(member, "new"));
        if !self.is_created(member) {
            if new.exists() {
                fs::remove_dir_all(&new)?;
            }
            fs::create_dir(&new)?;
            create(&new)?;
            self.rename_durably(&new, &path)?;
        }
        File::create(self.file(member, "created"))?;
        sync(&self.0)?;
        Ok(path)
    }

    fn rename_durably(&self, from: &Path, to: &Path) -> Result<()> {
        sync(from)?;
        fs::rename(from, to)?;
        sync(&self.0)
    }
}

fn sync(path: &Path) -> Result<()> {
    File::open(path).and_then(|file| file.sync_all()).with_context(|| format!("cannot sync {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_bootstrap_starts_again_and_a_complete_one_never_does() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory(root.path().to_owned());
        let interrupted = directory.engines(Member(1), |path| {
            fs::write(path.join("partial"), "")?;
            bail!("killed")
        });
        assert!(interrupted.is_err());
        let path = directory.engines(Member(1), |path| Ok(fs::write(path.join("complete"), "")?)).unwrap();
        assert!(path.join("complete").exists() && !path.join("partial").exists());
        fs::remove_dir_all(&path).unwrap();
        directory.engines(Member(1), |_| panic!("bootstrapped twice")).unwrap();
    }

    #[test]
    fn a_manifest_of_format_1_is_read_and_saved_as_format_2() {
        let root = tempfile::tempdir().unwrap();
        let (directory, path) = (Directory(root.path().to_owned()), root.path().join(MANIFEST));
        let old = "my-cluster-format=1\nid=7\nport=2479\ngiven=raft\ndata=your store, your transactions\n";
        fs::write(&path, old).unwrap();
        directory.save(&directory.manifest().unwrap()).unwrap();
        assert_eq!(fs::read_to_string(path).unwrap(), old.replace("format=1", "format=2"));
    }

    #[test]
    fn other_files_and_other_formats_are_refused() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory(root.path().to_owned());
        for (text, expected) in [("a list", "but no cluster"), ("my-cluster-format=3\n", "has format 3")] {
            fs::write(root.path().join(MANIFEST), text).unwrap();
            assert!(directory.manifest().is_err_and(|error| error.to_string().contains(expected)));
        }
    }
}
