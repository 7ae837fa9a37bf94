//! Reads the records of the last good backups, for the metrics.

use proto::BACKUP_RECORD_PREFIX;
use proto::backup_record::BackupRecord;
use storage::Engine;

use crate::shell::access::QUEUE_TIMEOUT;
use crate::shell::node::Node;
use crate::state::Result;

impl<E: Engine> Node<E> {
    /// All valid records.
    pub(in crate::shell) fn backup_records(&self) -> Result<Vec<BackupRecord>> {
        let leading = self.lock_etcd(QUEUE_TIMEOUT)?;
        Ok(leading
            .etcd
            .keys_with_prefix(BACKUP_RECORD_PREFIX)
            .filter_map(|pair| BackupRecord::parse(&pair.key, &pair.value))
            .collect())
    }
}
