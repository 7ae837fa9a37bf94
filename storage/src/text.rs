//! Keys and values in command-line notation. Defined in `kv-types`, which clients use too.

pub use kv_types::text::{escape, unescape};
