//! RocksDB's C++ library, compiled once per machine. This crate has no Rust code: its build script does the work, and
//! documents how.
