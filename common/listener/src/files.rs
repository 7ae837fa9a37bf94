//! How many files a process may have open, and who gets how many of them.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// With fewer files than this nothing works for long.
const FEWEST: u64 = 256;
/// The most that the Raft engine, snapshots, logs and outgoing connections take. The KV engine has a quarter of the limit.
const PLENTY: u64 = 1536;

/// The share of each part of a process in the files that it may open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileBudget {
    limit: u64,
}

/// Raises the limit of open files to the most that the system allows this process. The usual limit of 1024 is made for programs that
/// serve nobody.
///
/// # Errors
/// Says how to raise the limit if it is too low to work with.
pub fn raise_file_limit() -> io::Result<FileBudget> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        // Where the hard limit is "none", the system may have a lower one of its own: then the old limit stays.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    }
    let budget = FileBudget::of_process();
    if budget.limit < FEWEST {
        let message = format!(
            "the open file limit is {}, but at least {FEWEST} is required; raise it with `ulimit -n`",
            budget.limit
        );
        return Err(io::Error::other(message));
    }
    Ok(budget)
}

impl FileBudget {
    /// What this process may open now.
    pub fn of_process() -> Self {
        Self { limit: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) }
    }

    /// Connections of clients and other members.
    pub fn connections(self) -> usize {
        (self.limit / 4).max((self.limit - self.limit / 4).saturating_sub(PLENTY)).try_into().unwrap_or(usize::MAX)
    }

    /// Further connections, which clients cannot keep from the cluster's members.
    pub fn reserved_connections(self) -> usize {
        (self.limit / 16).min(512) as usize
    }

    /// Connections of people and scripts that look at the process.
    pub fn onlookers(self) -> usize {
        (self.limit / 32).min(256) as usize
    }

    /// Table files of the engine with the data; `wanted` if there are enough.
    pub fn data_tables(self, wanted: i32) -> i32 {
        wanted.min(i32::try_from(self.limit / 4).unwrap_or(i32::MAX))
    }

    /// Table files of the engine with the raft log; `wanted` if there are enough.
    pub fn log_tables(self, wanted: i32) -> i32 {
        wanted.min(i32::try_from(self.limit / 8).unwrap_or(i32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn however_few_files_there_are_a_quarter_is_left_for_everything_else() {
        for limit in [256, 1024, 4096, 20_000, 1 << 20, u64::MAX] {
            let budget = FileBudget { limit };
            let engines = budget.data_tables(i32::MAX) as u64 + budget.log_tables(128) as u64;
            let taken = (budget.connections() + budget.reserved_connections() + budget.onlookers()) as u64 + engines;
            assert!(limit - taken >= (limit / 4).min(512), "{limit}: {budget:?} takes {taken}");
            assert!(budget.connections() >= 64 && budget.onlookers() >= 8);
        }
    }
}
