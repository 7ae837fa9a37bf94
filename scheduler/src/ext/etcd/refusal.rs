//! What is refused, in etcd's words: its clients compare them.

/// Why a request of etcd's protocol is refused. Nothing has changed then.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A request without a key.
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    /// `ignore_value` or `ignore_lease` for a key that does not exist, or an operation of an unknown kind.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// `ignore_value` with a value.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// `ignore_lease` with a lease.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// An order that there is not.
    #[error("etcdserver: invalid sort option")]
    InvalidSort,
    /// A transaction is too long.
    #[error("etcdserver: too many operations in txn request")]
    TooManyOperations,
    /// A transaction changes a key twice.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// The request has too many bytes.
    #[error("etcdserver: request is too large")]
    TooLarge,
    /// The revision cannot be read any more.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// There is no such revision yet.
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    /// The keys take as much memory as they may. Deleting some helps at once.
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    /// The lease was revoked, has expired, or never was.
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    /// The id is taken.
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    /// Longer than [`MAX_TTL`](super::MAX_TTL).
    #[error("etcdserver: too large lease TTL")]
    TtlTooLarge,
    /// There are as many leases as there may be.
    #[error("etcdserver: too many requests: the limit of 100000 leases is reached; revoke some or let them expire")]
    TooManyLeases,
    /// There is no room for the answer.
    #[error(
        "etcdserver: too many requests: the memory quota for responses is exhausted; read pending responses, or \
         request fewer keys"
    )]
    TooManyAnswers,
}
