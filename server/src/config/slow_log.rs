//! The section `[slow-log]`: which requests are logged with the time of each stage.

use serde::{Deserialize, Serialize};

use super::Millis;

/// Settings of the slow-request log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct SlowLogConfig {
    /// A request that takes at least this long is logged. With 0 all are, up to the log's rate limit.
    pub threshold: Millis,
}

impl Default for SlowLogConfig {
    fn default() -> Self {
        Self { threshold: Millis(1000) }
    }
}
