//! The engine that the state machine writes to: reads are those of this member's engine, writes go through the log.

use std::sync::Arc;

use bytes::Bytes;
use proto::errorpb;
use storage::{Cf, Durability, Engine, Error, Reader, Result, WriteBatch};

/// Who brings a write into the log, and waits for what becomes of it.
pub trait Proposer: Send + Sync + 'static {
    /// Returns when this member has applied the changes. With [`Durability::Buffered`] it need not wait: they come behind all that was
    /// written before, unless the session ends first.
    ///
    /// # Errors
    /// The session is over, or ends with this. Nobody knows whether the changes will be applied, so its state machine is of no use any more.
    fn commit(&self, session: u64, changes: WriteBatch, durability: Durability) -> Result<()>;
}

/// See the module's documentation. It belongs to one session.
pub struct Replicated<E> {
    engine: E,
    session: u64,
    group: Arc<dyn Proposer>,
}

impl<E> Replicated<E> {
    /// The state in this session.
    pub fn new(engine: E, session: u64, group: Arc<dyn Proposer>) -> Self {
        Self { engine, session, group }
    }

    #[cfg(feature = "shell")]
    pub(crate) fn session(&self) -> u64 {
        self.session
    }
}

impl<E: Clone> Clone for Replicated<E> {
    fn clone(&self) -> Self {
        Self { engine: self.engine.clone(), session: self.session, group: self.group.clone() }
    }
}

/// The error for whoever asks a member that does not lead. Clients look for these words.
pub fn not_leading() -> Error {
    let not_leader = Some(errorpb::NotLeader::default());
    Error::Region(Box::new(errorpb::Error { message: "not leader".into(), not_leader, ..Default::default() }))
}

/// The error for a request that was not executed, and may succeed later.
pub(crate) fn unavailable(message: &str) -> Error {
    Error::Region(Box::new(errorpb::Error { message: message.to_owned(), ..Default::default() }))
}

/// The error for a write that is in the log, and that this leader or the next may still commit.
pub(crate) fn undetermined(cause: &Error) -> Error {
    let cause = if let Error::Region(refusal) = cause { refusal.message.clone() } else { cause.to_string() };
    let message = format!("result undetermined: the request may or may not have been applied ({cause})");
    let undetermined_result = Some(errorpb::UndeterminedResult::default());
    Error::Region(Box::new(errorpb::Error { message, undetermined_result, ..Default::default() }))
}

fn no_tables<T>() -> Result<T> {
    Err(Error::Engine { message: "the scheduler's state does not support SST files".to_owned() })
}

impl<E: Engine> Reader for Replicated<E> {
    type Cursor<'a> = E::Cursor<'a>;

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(cf, key)
    }

    fn cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<Self::Cursor<'_>> {
        self.engine.cursor(cf, lower, upper)
    }
}

impl<E: Engine> Engine for Replicated<E> {
    type Snapshot = E::Snapshot;
    type TableWriter = E::TableWriter;

    fn snapshot(&self) -> Self::Snapshot {
        self.engine.snapshot()
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        self.group.commit(self.session, batch, durability)
    }

    fn sync(&self) -> Result<()> {
        self.group.commit(self.session, WriteBatch::new(), Durability::Sync)
    }

    fn table_writer(&self, _: &str, _: Cf) -> Result<Self::TableWriter> {
        no_tables()
    }

    fn check_tables(&self, _: &str, _: Cf) -> Result<()> {
        no_tables()
    }

    fn ingest(&self, _: &str, _: &[Cf]) -> Result<()> {
        no_tables()
    }

    fn remove_tables(&self, _: &str) -> Result<()> {
        no_tables()
    }

    fn table_names(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn approximate_size(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<u64> {
        self.engine.approximate_size(cf, lower, upper)
    }
}
