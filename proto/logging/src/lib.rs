//! The released name and path of [`tinykv_logging`], which is in `common/logging`.

pub use tinykv_logging::{Format, Log, Section, block_sighup, report};
