//! Measures what all processes of a job use together.
//!
//! Resource limits apply to one process or file, and a container offers neither control groups nor quotas.

use std::{fs, io, os::unix::fs::MetadataExt, process};

use super::{THREADS, restricted};
use crate::sandbox::{Access, Exceeded, Job, Role, files};

/// What a file counts at least, so that the number of files is bounded too.
const SMALLEST_FILE: u64 = 16 << 10;

pub struct Process {
    pub id: u32,
    pub parent: u32,
    threads: u64,
}

impl Process {
    /// `None` if the process is gone.
    pub fn read(id: u32) -> Option<Self> {
        Self::parse(id, &fs::read(format!("/proc/{id}/stat")).ok()?)
    }

    fn parse(id: u32, stat: &[u8]) -> Option<Self> {
        // The process chooses the name in parentheses, which may have any bytes.
        let stat = String::from_utf8_lossy(stat);
        let field = |index| stat.rsplit_once(") ")?.1.split(' ').nth(index);
        Some(Self { id, parent: field(1)?.parse().ok()?, threads: field(17)?.parse().ok()? })
    }

    /// Its resident bytes, without mapped files, which the kernel can evict.
    fn memory(&self) -> Option<u64> {
        let statm = fs::read_to_string(format!("/proc/{}/statm", self.id)).ok()?;
        let pages = |index| statm.split(' ').nth(index)?.parse::<u64>().ok();
        // SAFETY: the call takes no pointer.
        Some(pages(1)?.saturating_sub(pages(2)?) * unsafe { libc::sysconf(libc::_SC_PAGESIZE) }.cast_unsigned())
    }

    /// The bytes in the files that it has deleted but keeps open.
    fn deleted_files(&self) -> u64 {
        let open = fs::read_dir(format!("/proc/{}/fd", self.id)).into_iter().flatten().flatten();
        open.flat_map(|it| fs::metadata(it.path())).filter(|it| it.nlink() == 0).map(|it| it.len()).sum()
    }
}

/// The descendants of this process.
pub fn descendants() -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut others: Vec<_> = entries.filter_map(|it| Process::read(it.file_name().to_str()?.parse().ok()?)).collect();
    let (mut found, mut parents) = (Vec::new(), vec![process::id()]);
    while let Some(parent) = parents.pop() {
        found.extend(others.extract_if(.., |it| it.parent == parent).inspect(|it| parents.push(it.id)));
    }
    found
}

/// A limit that the job exceeds now.
pub fn exceeded(job: &Job, access: Option<&Access>) -> Option<Exceeded> {
    let processes = descendants();
    if job.memory.is_some_and(|limit| processes.iter().filter_map(Process::memory).sum::<u64>() > limit) {
        Some(Exceeded::Memory)
    } else if job.role == Role::Test && processes.iter().map(|it| it.threads).sum::<u64>() > THREADS {
        Some(Exceeded::Threads)
    } else {
        exceeds_disk(job.role, access?, &processes).then_some(Exceeded::Disk)
    }
}

/// A directory that cannot be measured counts as too large.
fn exceeds_disk(role: Role, access: &Access, processes: &[Process]) -> bool {
    let deleted = || processes.iter().map(Process::deleted_files).sum::<u64>();
    let mut used = if access.sandbox.uses_chroot() { restricted::as_user(deleted) } else { deleted() };
    role.writable().iter().any(|&area| {
        let counted = files::walk(&access.outside(area), &[], |_, metadata| {
            used += metadata.len().max(SMALLEST_FILE);
            if used > role.disk() { Err(io::ErrorKind::QuotaExceeded.into()) } else { Ok(()) }
        });
        counted.is_err()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_cannot_hide_behind_its_name() {
        let process = Process::parse(9, b"9 (\xff) S 1 ) R 7 9 9 0 -1 0 0 0 0 0 0 0 0 0 20 0 3 0 55").unwrap();
        assert_eq!((process.parent, process.threads), (7, 3));
    }
}
