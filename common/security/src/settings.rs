//! The section `security` of a configuration, and the flags that stand for it.

use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// The PEM files for mutual TLS, with TiKV's names for them. Set all three paths, or none to turn TLS off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Settings {
    /// The certificates of the trusted certificate authorities (CAs).
    pub ca_path: PathBuf,
    /// The process's own certificate, followed by any intermediate ones.
    pub cert_path: PathBuf,
    /// The private key of that certificate.
    pub key_path: PathBuf,
    /// Lets a server listen on non-loopback addresses without TLS. Clients ignore it.
    pub open_network: bool,
}

/// The certificates as flags of a program.
#[cfg(feature = "server")]
#[derive(clap::Args, Clone, Debug, Default)]
pub struct CertificateFlags {
    /// CA certificates of the cluster (PEM). Together with --cert-path and --key-path, enables mutual TLS.
    #[arg(long, global = true, value_name = "FILE")]
    pub ca_path: Option<PathBuf>,
    /// Certificate that this program presents (PEM).
    #[arg(long, global = true, value_name = "FILE")]
    pub cert_path: Option<PathBuf>,
    /// Private key of that certificate (PEM).
    #[arg(long, global = true, value_name = "FILE")]
    pub key_path: Option<PathBuf>,
}

#[cfg(feature = "server")]
impl CertificateFlags {
    /// Puts what was given on top of `settings`.
    pub fn override_settings(&self, settings: &mut Settings) {
        let Settings { ca_path, cert_path, key_path, .. } = settings;
        for (flag, path) in [(&self.ca_path, ca_path), (&self.cert_path, cert_path), (&self.key_path, key_path)] {
            if let Some(given) = flag {
                path.clone_from(given);
            }
        }
    }
}

impl Settings {
    /// Whether any of the paths is set.
    pub fn has_certificates(&self) -> bool {
        self.files().iter().any(|(_, path)| !path.as_os_str().is_empty())
    }

    /// The three files with the names of their settings.
    pub(crate) fn files(&self) -> [(&'static str, &PathBuf); 3] {
        [("ca-path", &self.ca_path), ("cert-path", &self.cert_path), ("key-path", &self.key_path)]
    }

    /// Checks that all paths are set or none, and that without TLS all `addresses` are loopback addresses, unless
    /// `open_network` is set. It opens no file.
    ///
    /// # Errors
    /// [`Error::Incomplete`] and [`Error::OpenNetwork`].
    pub fn check(&self, addresses: &[(&'static str, &str)]) -> Result<()> {
        if self.has_certificates() {
            let missing = self.files().into_iter().find(|(_, path)| path.as_os_str().is_empty());
            return missing.map_or(Ok(()), |(missing, _)| Err(Error::Incomplete { missing }));
        }
        let open = addresses.iter().find(|(_, address)| !self.open_network && !is_loopback(address));
        open.map_or(Ok(()), |&(key, address)| Err(Error::OpenNetwork { key, address: address.to_owned() }))
    }
}

/// Does only this machine reach `host:port`? An empty address is listened on by nobody.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.is_empty() || host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
