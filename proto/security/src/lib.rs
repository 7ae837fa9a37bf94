//! The released name and path of [`tinykv_security`], which is in `common/security`.
//!
//! Only applications written for earlier releases use it. New ones take `Security` from the crate `client`.

pub use tinykv_security::{CertificateFlags, Error, Result, Security, Settings};
pub use tinykv_security::{certificates, expiry, limited, make, roles, serve, settings};
