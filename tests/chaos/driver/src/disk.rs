//! A member's own disk: an ext4 file system on a sparse image, which can fill up and lose power.
//!
//! Owned by the testbed. Invariant: a fault only touches a file system after checking that it is on this image.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate, major, minor};
use rustix::io::Errno;

use crate::Result;

/// Well above the free space at which a store counts as low.
const SIZE: u64 = 3 << 30;
/// `EXT4_IOC_SHUTDOWN` and `EXT4_GOING_FLAGS_NOLOGFLUSH` of the kernel's `linux/ext4.h`.
const SHUTDOWN: libc::Ioctl = libc::_IOR::<u32>(b'X' as u32, 125);
const WITHOUT_FLUSH: u32 = 2;

pub struct Disk {
    directory: PathBuf,
    image: PathBuf,
}

impl Disk {
    /// Mounts a new disk on a new directory.
    pub fn create(directory: &Path) -> Result<Self> {
        fs::create_dir(directory)?;
        let directory = directory.canonicalize()?;
        let disk = Self { image: directory.with_extension("img"), directory };
        File::create_new(&disk.image)?.set_len(SIZE)?;
        run(Command::new("mkfs.ext4").args(["-q", "-m", "0", "-E", "lazy_journal_init"]).arg(&disk.image))?;
        disk.mount()?;
        // Earlier releases need an empty directory.
        fs::remove_dir(disk.directory.join("lost+found"))?;
        Ok(disk)
    }

    /// Takes all free space until the returned file is dropped. The image does not grow.
    pub fn fill(&self) -> Result<File> {
        self.open_root()?;
        let filler = tempfile::tempfile_in(&self.directory)?;
        // ext4 keeps what it could allocate before the error.
        match fallocate(&filler, FallocateFlags::empty(), 0, SIZE) {
            Err(Errno::NOSPC) if rustix::fs::fstatvfs(&filler)?.f_bavail < 256 => Ok(filler),
            other => Err(format!("cannot fill {}: {other:?}", self.image.display()).into()),
        }
    }

    /// Discards all that was not synced. The member must have stopped.
    pub fn lose_power(&self) -> Result<()> {
        let root = self.open_root()?;
        // SAFETY: the descriptor is open, and this request only reads one `u32` through the pointer.
        if unsafe { libc::ioctl(root.as_raw_fd(), SHUTDOWN, &WITHOUT_FLUSH) } != 0 {
            return Err(std::io::Error::last_os_error().into());
        }
        drop(root);
        run(Command::new("umount").arg(&self.directory))?;
        self.mount()
    }

    fn mount(&self) -> Result<()> {
        // A write that reaches the image survives the simulated power loss, so the real disk needs no flush.
        run(Command::new("mount").args(["-o", "loop,nobarrier,noinit_itable"]).args([&self.image, &self.directory]))
    }

    fn open_root(&self) -> Result<File> {
        let root = File::open(&self.directory)?;
        let device = root.metadata()?.dev();
        let backing =
            fs::read_to_string(format!("/sys/dev/block/{}:{}/loop/backing_file", major(device), minor(device)));
        if !backing.is_ok_and(|backing| Path::new(backing.trim_end()) == self.image) {
            return Err(format!("{} is not on {}", self.directory.display(), self.image.display()).into());
        }
        Ok(root)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.open_root().is_ok()
            && let Err(error) = run(Command::new("umount").arg("--lazy").arg(&self.directory))
        {
            eprintln!("chaos: {error}");
        }
    }
}

fn run(command: &mut Command) -> Result<()> {
    // In its own process group, so that Ctrl-C does not interrupt the cleanup.
    let output = command.process_group(0).output().map_err(|error| format!("{command:?}: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).trim().into()) }
}
