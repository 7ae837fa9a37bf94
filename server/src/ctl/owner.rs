//! Lets an offline command that runs as root create its files as the owner of the data directory.
//!
//! Unlike a final `chown`, this also holds if the command fails or is interrupted. The effective user belongs to the
//! whole process, so no other work may run meanwhile.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::process::{getegid, geteuid};

/// Restores root, with this group, when it is dropped.
struct Switched(libc::gid_t);

impl Drop for Switched {
    fn drop(&mut self) {
        // SAFETY: the calls have no preconditions. If they fail, the command continues with fewer rights.
        unsafe {
            libc::seteuid(0);
            libc::setegid(self.0);
        }
    }
}

/// Runs `work` as the owner of `path`, or of its nearest existing ancestor. The user stays the same if it is not root,
/// or if that owner has no access, and so cannot be the service's user.
pub(super) fn as_owner_of<T>(path: &Path, work: impl FnOnce() -> T) -> T {
    let _switched = switch(path);
    work()
}

fn switch(path: &Path) -> Option<Switched> {
    let path = std::path::absolute(path).ok()?;
    let (existing, owner) = path.ancestors().find_map(|path| Some((path, path.metadata().ok()?)))?;
    if !geteuid().is_root() || owner.uid() == 0 {
        return None;
    }
    let switched = Switched(getegid().as_raw());
    // SAFETY: the calls have no preconditions.
    let is_owner = unsafe { libc::setegid(owner.gid()) == 0 && libc::seteuid(owner.uid()) == 0 };
    (is_owner && accessat(CWD, existing, Access::READ_OK | Access::WRITE_OK, AtFlags::EACCESS).is_ok())
        .then_some(switched)
}

/// Advice for a new scheduler directory whose files belong to root.
pub(super) fn advice(directory: &Path) -> Option<String> {
    let is_roots = directory.join("db").metadata().ok()?.uid() == 0;
    is_roots.then(|| format!("The files belong to root. For another user, run: chown -R USER: {}", directory.display()))
}
