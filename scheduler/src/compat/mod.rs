//! What only released programs use: earlier names, and the paths that extensions had in [`crate::state`].
//!
//! No other code of the workspace depends on this module.

#![allow(deprecated)]

mod health;
mod names;
mod recovery;
#[cfg(feature = "shell")]
pub(crate) mod shell;
#[cfg(test)]
mod tests;

pub use self::health::{Condition, Problem};
pub use self::names::Duty;
pub use self::recovery::{Recovered, recover};
pub use crate::ext::corruption::Replacement;
pub use crate::ext::etcd;
pub use crate::ext::gc::{GcCaller, GcState, ServiceSafePoint, TxnSafePointAdvance};
pub use crate::ext::keyspaces::{ConfigEntries, KeyspaceError, KeyspaceResult, NewKeyspace, has_own_gc};
pub use crate::ext::label_rules::LabelRule;
pub use crate::ext::merge::{DEFAULT_MERGE_SETTINGS, Merge};
pub use crate::ext::split_at::SplitProgress;
