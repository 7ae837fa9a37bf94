//! Authentication with mutual TLS, and role-based authorisation of RPCs.
//!
//! With certificates, every connection in a cluster uses TLS, and both sides present a certificate signed by the
//! cluster's certificate authority (CA). The DNS names in a caller's certificate determine its permissions (`roles`).
//! Without certificates, any host that reaches a port has full access, so a process listens only on loopback addresses
//! unless the network is declared trusted.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`settings`] | The `security` section of a configuration, its flags, and their validation |
//! | [`certificates`] | Loading the files and reloading them when they change; the client side |
//! | [`expiry`] | Certificate expiry |
//! | `serve` | The server side |
//! | `roles` | The role that each RPC requires |
//! | `limited` | Certificates that are limited to keyspaces |
//! | `make` | Generating a CA and certificates |
//!
//! The last four modules and the flags require the default feature `server`, which `client` leaves off.
//!
//! The crate has no thread: the task that opens or accepts a connection checks the files for changes. Connections
//! without TLS skip all of this.

pub mod certificates;
pub mod expiry;
#[cfg(feature = "server")]
pub mod limited;
#[cfg(feature = "server")]
pub mod make;
#[cfg(feature = "server")]
pub mod roles;
#[cfg(feature = "server")]
pub mod serve;
pub mod settings;
#[cfg(all(test, feature = "server"))]
mod tests;

use std::path::PathBuf;

pub use certificates::Security;
#[cfg(feature = "server")]
pub use settings::CertificateFlags;
pub use settings::Settings;

/// Result of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// An error in the TLS settings or certificates. Its message names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Only some of the three paths are set.
    #[error(
        "{missing} is missing: TLS requires ca-path, cert-path and key-path; set all three, or none to run without TLS"
    )]
    Incomplete {
        /// The first setting that is missing.
        missing: &'static str,
    },
    /// A file is unreadable or invalid.
    #[error("{key}: {}: {reason}; create valid certificates with `tinykv-ctl certificates DIR`", .path.display())]
    File {
        /// The setting that names it.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A server would listen on a non-loopback address without TLS.
    #[error(
        "{key}: without TLS, any host that reaches {address} can read, change and delete all data; enable TLS with \
         --ca-path, --cert-path and --key-path (`tinykv-ctl certificates DIR` creates the files), or pass \
         --open-network if the network is trusted"
    )]
    OpenNetwork {
        /// The setting that names the address.
        key: &'static str,
        /// The address.
        address: String,
    },
    /// Certificates could not be generated.
    #[error("cannot create certificates in {}: {reason}", .path.display())]
    Make {
        /// The output directory.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
}
