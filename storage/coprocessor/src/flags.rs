//! The bits of `DAGRequest.flags` and `DAGRequest.sql_mode` that decide whether a statement fails or only warns.

const IGNORE_TRUNCATE: u64 = 1;
const TRUNCATE_AS_WARNING: u64 = 1 << 1;
const IN_INSERT: u64 = 1 << 3;
const IN_UPDATE_OR_DELETE: u64 = 1 << 4;
const DIVISION_BY_ZERO_AS_WARNING: u64 = 1 << 8;
/// All flags that TiDB defines.
pub(crate) const KNOWN: u64 = (1 << 12) - 1;

/// `STRICT_TRANS_TABLES` and `STRICT_ALL_TABLES`.
const STRICT_MODES: u64 = 1 << 21 | 1 << 22;
const ERROR_FOR_DIVISION_BY_ZERO: u64 = 1 << 26;

/// Whether the statement fails when it uses text as a number and the text is not entirely one.
pub(crate) fn truncation_fails(flags: u64) -> bool {
    flags & (IGNORE_TRUNCATE | TRUNCATE_AS_WARNING) == 0
}

/// Whether a division by zero fails the statement instead of giving NULL.
pub(crate) fn division_by_zero_fails(flags: u64, sql_mode: u64) -> bool {
    let is_strict_write = flags & (IN_INSERT | IN_UPDATE_OR_DELETE) != 0 && sql_mode & STRICT_MODES != 0;
    is_strict_write && sql_mode & ERROR_FOR_DIVISION_BY_ZERO != 0 && flags & DIVISION_BY_ZERO_AS_WARNING == 0
}
