//! Items that an earlier release had, kept so that its callers still compile. Nothing in this crate uses them.

use proto::errorpb;
use proto::kvrpcpb::{KeyError, KvPair};

use crate::service::region_error::Failure;

/// The former location of [`raftstore::RaftStorage`].
pub mod raft_storage {
    pub use raftstore::RaftStorage;
}

impl Failure {
    /// For responses without an `error` field: a text goes into a key-value pair of its own.
    #[deprecated(note = "most clients ignore an error inside a pair; use `region_error`")]
    pub fn pair(self) -> (Option<errorpb::Error>, Vec<KvPair>) {
        match self {
            Self::Region(error) => (Some(*error), Vec::new()),
            Self::Text(abort) => {
                let error = Box::new(KeyError { abort, ..Default::default() });
                (None, vec![KvPair { error: Some(error), ..Default::default() }])
            }
        }
    }
}

#[cfg(test)]
#[allow(deprecated)]
mod tests {
    use std::any::TypeId;

    use storage::MemEngine;

    use super::*;
    use crate::config::Config;
    use crate::service::raft::{NoRaft, RaftInbox};

    #[test]
    fn only_a_text_failure_becomes_a_pair() {
        let (region_error, pairs) = Failure::Text("no".to_owned()).pair();
        assert_eq!((region_error, pairs.len()), (None, 1));
        assert_eq!(pairs[0].error.as_ref().unwrap().abort, "no");
        let error = errorpb::Error { message: "moved".to_owned(), ..Default::default() };
        assert_eq!(Failure::Region(Box::new(error.clone())).pair(), (Some(error), Vec::new()));
    }

    #[test]
    fn former_names_still_work() {
        assert_eq!(crate::status::hex(b"\x00a"), "0061");
        assert_eq!(NoRaft.store_id(), 0);
        let former = TypeId::of::<crate::raft_storage::RaftStorage<MemEngine>>();
        assert_eq!(former, TypeId::of::<raftstore::RaftStorage<MemEngine>>());
    }

    #[tokio::test]
    async fn connect_rejects_a_malformed_scheduler_address() {
        let mut config = Config::default();
        config.scheduler.endpoints = vec!["no-port".to_owned()];
        let log = slog::Logger::root(slog::Discard, slog::o!());
        let error = crate::node::replicated::connect(&config, &log).await.err().unwrap();
        assert!(error.to_string().contains("no-port"), "{error}");
    }
}
