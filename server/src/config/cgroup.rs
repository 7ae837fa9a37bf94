//! Reads the memory limits of this process's cgroup, in version 1 or 2, when the settings are loaded.
//!
//! A file that is missing or unreadable means no limit, as on a system without cgroups.

use std::fs;
use std::path::Path;

use procfs_core::process::MountInfo;
use procfs_core::{FromRead, ProcessCGroups};

/// Above `memory.high`, the kernel throttles a process almost to a halt.
const LIMIT_FILES: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/// Limits in bytes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) own: Option<u64>,
    /// The lowest among the visible ancestors.
    pub(super) inherited: Option<u64>,
}

impl Limits {
    pub(super) fn of_process() -> Self {
        // SAFETY: `sysconf` has no preconditions.
        let [pages, page_size] = [libc::_SC_PHYS_PAGES, libc::_SC_PAGESIZE].map(|name| unsafe { libc::sysconf(name) });
        let machine = u64::try_from(pages).unwrap_or(0).saturating_mul(u64::try_from(page_size).unwrap_or(0));
        Self::read(Path::new("/proc/self"), machine).unwrap_or_default()
    }

    /// Ignores limits above the `machine`'s memory, which is how version 1 expresses that there is none.
    fn read(process: &Path, machine: u64) -> Option<Self> {
        let groups = ProcessCGroups::from_file(process.join("cgroup")).ok()?.0;
        let version_1 = groups.iter().find(|group| group.controllers.iter().any(|name| name == "memory"));
        let group = version_1.or_else(|| groups.iter().find(|group| group.hierarchy == 0))?;
        let has_controller = |mount: &MountInfo| match version_1 {
            Some(_) => mount.fs_type == "cgroup" && mount.super_options.contains_key("memory"),
            None => mount.fs_type == "cgroup2",
        };
        let mounts = fs::read(process.join("mountinfo")).ok()?;
        let mounts = String::from_utf8_lossy(&mounts);
        // A later mount hides an earlier one.
        mounts.lines().rev().filter_map(|line| MountInfo::from_line(line).ok()).filter(has_controller).find_map(
            |mount| {
                // A container mounts only its own subtree. The kernel escapes the backslashes in systemd's names here.
                let path = Path::new(&group.pathname).strip_prefix(mount.root.replace(r"\134", r"\")).ok()?;
                let limit = |path| limit_in(&mount.mount_point.join(path)).filter(|limit| *limit <= machine);
                Some(Self { own: limit(path), inherited: path.ancestors().skip(1).filter_map(limit).min() })
            },
        )
    }
}

fn limit_in(group: &Path) -> Option<u64> {
    LIMIT_FILES.iter().filter_map(|name| fs::read_to_string(group.join(name)).ok()?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The own and the inherited limit, with the hierarchies mounted from `root` at `v1` and `v2`.
    fn limits(groups: &str, root: &str, files: &[(&str, &str)]) -> [Option<u64>; 2] {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path().display();
        let mounts = format!(
            "40 36 0:36 {root} {at}/v1 rw - cgroup cgroup rw,memory\n\
             41 36 0:37 {root} {at}/cpu rw - cgroup cgroup rw,cpu\n\
             46 36 0:42 {root} {at}/v2 rw shared:9 - cgroup2 cgroup2 rw"
        );
        for (name, text) in [("cgroup", groups), ("mountinfo", &mounts)].iter().chain(files) {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        let Limits { own, inherited } = Limits::read(directory.path(), 1000).unwrap();
        [own, inherited]
    }

    #[test]
    fn version_2_in_a_container_and_in_a_unit() {
        assert_eq!(limits("0::/", "/", &[("v2/memory.max", "500"), ("v2/memory.high", "max")]), [Some(500), None]);
        assert_eq!(limits("0::/", "/", &[("v2/memory.max", "max")]), [None, None]);
        let files = [("v2/a/b/c/memory.max", "500"), ("v2/a/b/c/memory.high", "400"), ("v2/a/memory.max", "300")];
        assert_eq!(limits("0::/a/b/c", "/", &files), [Some(400), Some(300)]);
    }

    #[test]
    fn version_1_in_a_container_and_without_a_limit() {
        let groups = "4:memory:/pods/a\\x2db\n1:cpu:/\n0::/";
        let limit = |text| limits(groups, r"/pods/a\134x2db", &[("v1/memory.limit_in_bytes", text)]);
        assert_eq!(limit("500"), [Some(500), None]);
        assert_eq!(limit("9223372036854771712"), [None, None]);
    }
}
