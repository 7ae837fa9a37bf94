//! Who speaks on a connection, and what they may ask for.
//!
//! With certificates every connection of a cluster is TLS, and both sides show one that the cluster's authority has signed. What a caller may
//! do follows from the DNS names in the certificate ([`roles`]). Without certificates whoever reaches a port may do everything, so ports
//! are open to this machine alone, unless it is said that the network is trusted.
//!
//! | module | what it is for |
//! |---|---|
//! | [`settings`] | the section `security` of a configuration, the flags, and their checks |
//! | [`certificates`] | the files, read again when they change; the calling side |
//! | [`expiry`] | when they run out |
//! | [`serve`] | the answering side |
//! | [`roles`] | who may call which RPC |
//! | [`make`] | certificates for those who have none |
//!
//! No thread belongs to this crate: files are looked at by whoever opens or takes a connection. On connections without TLS nothing of it runs.

pub mod certificates;
pub mod expiry;
pub mod make;
pub mod roles;
pub mod serve;
pub mod settings;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub use certificates::Security;
pub use settings::{CertificateFlags, Settings};

/// Result of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// Why connections cannot be secured. The messages are printed as they are, so they name the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Only some of the three files are named.
    #[error(
        "{missing} is missing: TLS needs ca-path, cert-path and key-path; give all three, or none for a cluster without TLS"
    )]
    Incomplete {
        /// The first setting that is missing.
        missing: &'static str,
    },
    /// A file cannot be used.
    #[error("{key}: {}: {reason}; `tinykv-ctl certificates FOLDER` makes certificates that work", .path.display())]
    File {
        /// The setting that names it.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// An address that other machines reach, and no certificates.
    #[error(
        "{key}: without certificates, whoever reaches {address} may read, change and delete everything. Give certificates (--ca-path, \
         --cert-path and --key-path; `tinykv-ctl certificates FOLDER` makes them), or say with --open-network that everybody in that network \
         may do so"
    )]
    OpenNetwork {
        /// The setting that names the address.
        key: &'static str,
        /// The address.
        address: String,
    },
    /// Certificates could not be made.
    #[error("cannot make certificates in {}: {reason}", .path.display())]
    Make {
        /// The folder.
        path: PathBuf,
        /// Why not.
        reason: String,
    },
}
