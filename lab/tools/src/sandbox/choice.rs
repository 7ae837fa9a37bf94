//! Chooses a sandbox by running a program in each, the strongest first.

use std::{
    env,
    fmt::{self, Display, Formatter},
    path::Path,
    sync::Mutex,
};

use serde::{Deserialize, Serialize};

use super::Job;
use crate::error::{Error, Result};

static CURRENT: Mutex<Option<Sandbox>> = Mutex::new(None);

/// A set of mechanisms that keeps code from the machine's files, its processes and the network.
///
/// All but the first are forms of the restricted sandbox, which needs seccomp but no namespaces.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub enum Sandbox {
    Bubblewrap,
    ChrootAndLandlock,
    Chroot,
    Landlock,
}

/// The sandbox of this process. The error says why the machine supports none.
pub fn current() -> Result<Sandbox> {
    let mut current = CURRENT.lock().expect("invariant: the sandbox's lock is not poisoned");
    match *current {
        Some(sandbox) => Ok(sandbox),
        None => Ok(*current.insert(first_supported(&Sandbox::candidates()?, Sandbox::probe)?)),
    }
}

fn first_supported(candidates: &[Sandbox], probe: impl Fn(Sandbox) -> Result<()>) -> Result<Sandbox> {
    let mut causes = String::new();
    for &sandbox in candidates {
        match probe(sandbox) {
            Ok(()) => return Ok(sandbox),
            Err(cause) => causes.push_str(&format!("  {sandbox}: {cause}\n")),
        }
    }
    Err(Error::Usage(format!(
        "no sandbox works here, and students' code never runs without one:\n{causes}\
         omit SANDBOX if you set it; otherwise install bubblewrap and allow user namespaces, grade as root in a \
         container, or use Linux 5.13 or later with Landlock enabled"
    )))
}

impl Sandbox {
    const ALL: [Self; 4] = [Self::Bubblewrap, Self::ChrootAndLandlock, Self::Chroot, Self::Landlock];

    /// The sandboxes that `SANDBOX` on make's command line allows, the strongest first.
    pub fn candidates() -> Result<Vec<Self>> {
        Self::named(&env::var_os("TINYKV_SANDBOX").unwrap_or_default().to_string_lossy())
    }

    fn named(name: &str) -> Result<Vec<Self>> {
        let named: Vec<Self> = Self::ALL.into_iter().filter(|it| name.is_empty() || it.name() == name).collect();
        if named.is_empty() {
            return Err(Error::Usage(format!("SANDBOX={name} is not valid; use bubblewrap or restricted")));
        }
        Ok(named)
    }

    fn name(self) -> &'static str {
        if self == Self::Bubblewrap { "bubblewrap" } else { "restricted" }
    }

    /// Makes this the [`current`] sandbox, if it works here.
    pub fn select(self) -> Result<()> {
        self.probe()?;
        *CURRENT.lock().expect("invariant: the sandbox's lock is not poisoned") = Some(self);
        Ok(())
    }

    fn probe(self) -> Result<()> {
        Job::test(self, Path::new("/bin/true")).run()?.map_err(|cause| Error::Usage(cause.replace("error: ", "")))
    }

    /// Whether a job has a root directory and a user of its own.
    pub fn uses_chroot(self) -> bool {
        matches!(self, Self::ChrootAndLandlock | Self::Chroot)
    }

    pub(super) fn uses_landlock(self) -> bool {
        matches!(self, Self::ChrootAndLandlock | Self::Landlock)
    }
}

impl Display for Sandbox {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let mechanisms = match self {
            Self::Bubblewrap => "namespaces",
            Self::ChrootAndLandlock => "unprivileged user, chroot, Landlock, seccomp",
            Self::Chroot => "unprivileged user, chroot, seccomp",
            Self::Landlock => "Landlock, seccomp",
        };
        write!(formatter, "{} ({mechanisms}, resource limits)", self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(name: &str, supported: &[Sandbox]) -> Result<Sandbox> {
        let probe = |it| if supported.contains(&it) { Ok(()) } else { Err(Error::Usage("refused".to_owned())) };
        first_supported(&Sandbox::named(name)?, probe)
    }

    #[test]
    fn the_strongest_supported_sandbox_is_chosen() {
        assert_eq!(choose("", &Sandbox::ALL).unwrap(), Sandbox::Bubblewrap);
        assert_eq!(choose("restricted", &Sandbox::ALL).unwrap(), Sandbox::ChrootAndLandlock);
        assert_eq!(choose("", &[Sandbox::Landlock]).unwrap(), Sandbox::Landlock);
    }

    #[test]
    fn a_forced_sandbox_has_no_fallback_and_cannot_be_none() {
        let refusal = choose("bubblewrap", &[Sandbox::Chroot]).unwrap_err().to_string();
        assert!(refusal.contains("bubblewrap (namespaces, resource limits): refused"), "{refusal}");
        assert!(choose("none", &Sandbox::ALL).unwrap_err().to_string().contains("SANDBOX=none is not valid"));
    }
}
