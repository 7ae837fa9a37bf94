//! Maps a storage error to one of the two response fields that can carry it.
//!
//! Region errors go into `region_error`: clients refresh their region cache and retry. Any other error is a text in
//! `error`, which fails the client's call. Responses that are a list of key-value pairs have no such field, and most
//! clients ignore the error field of a pair: they would show one pair with an empty key, or no pair at all. There the
//! text goes into `RaftEntryTooLarge`, the only region error that all clients show to the user and none retries.
//!
//! These storage errors become region errors:
//!
//! - a value over the limit becomes `RaftEntryTooLarge`, which clients treat as a write that can never fit;
//! - a full disk becomes `DiskFull`;
//! - a read interrupted by the store's shutdown becomes `RegionNotFound`, so that clients try another store;
//! - a write with an unknown outcome becomes `UndeterminedResult`, which `undetermined.rs` adapts to the client.

use proto::errorpb;

use crate::metrics::Command;

/// How a response carries an error.
#[derive(Debug, PartialEq)]
pub enum Failure {
    /// In `region_error`.
    Region(Box<errorpb::Error>),
    /// In `error`.
    Text(String),
}

impl Failure {
    /// Classifies `error`, which `command` got from region `region_id`.
    pub fn new(error: storage::Error, command: Command, region_id: u64) -> Self {
        if let Some(undetermined) = error.to_undetermined().filter(|_| command.is_write()) {
            return Self::Region(Box::new(undetermined));
        }
        let message = error.to_string();
        let mut region = errorpb::Error { message: message.clone(), ..Default::default() };
        match error {
            storage::Error::Region(region_error) => return Self::Region(region_error),
            storage::Error::ValueTooLarge { len, .. } => {
                region.raft_entry_too_large = Some(errorpb::RaftEntryTooLarge { region_id, entry_size: len as u64 });
            }
            storage::Error::DiskFull { .. } => {
                region.disk_full = Some(errorpb::DiskFull { reason: message, ..Default::default() });
            }
            storage::Error::Stopped => region.region_not_found = Some(errorpb::RegionNotFound { region_id }),
            _ => return Self::Text(message),
        }
        Self::Region(Box::new(region))
    }

    /// Converts to the response fields `region_error` and `error`.
    pub fn fields(self) -> (Option<errorpb::Error>, String) {
        match self {
            Self::Region(error) => (Some(*error), String::new()),
            Self::Text(text) => (None, text),
        }
    }

    /// Converts to a region error, for responses that have no `error` field.
    pub fn region_error(self) -> errorpb::Error {
        match self {
            Self::Region(error) => *error,
            Self::Text(message) => {
                let raft_entry_too_large = Some(errorpb::RaftEntryTooLarge::default());
                errorpb::Error { message, raft_entry_too_large, ..Default::default() }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_error_goes_where_clients_look_for_it() {
        let failure = |error, command| Failure::new(error, command, 7);
        let region = |error, command| match failure(error, command) {
            Failure::Region(error) => *error,
            Failure::Text(text) => panic!("a text: {text}"),
        };
        let put = Command::RawPut;
        let too_large = region(storage::Error::ValueTooLarge { len: 9, limit: 8 }, put).raft_entry_too_large.unwrap();
        assert_eq!((too_large.region_id, too_large.entry_size), (7, 9));
        assert!(region(storage::Error::DiskFull { message: "no space".into() }, put).disk_full.is_some());
        assert_eq!(region(storage::Error::Stopped, Command::RawGet).region_not_found.unwrap().region_id, 7);
        assert!(region(storage::Error::Stopped, put).undetermined_result.is_some());
        let not_leader = errorpb::Error { not_leader: Some(errorpb::NotLeader::default()), ..Default::default() };
        assert_eq!(region(storage::Error::Region(Box::new(not_leader.clone())), put), not_leader);
        let unknown = || storage::Error::UnknownCf { name: "meta".into() };
        assert!(matches!(failure(unknown(), put), Failure::Text(text) if text.contains("meta")));
        let shown = failure(unknown(), Command::RawScan).region_error();
        assert!(shown.message.contains("meta") && shown.raft_entry_too_large.is_some(), "{shown:?}");
    }
}
