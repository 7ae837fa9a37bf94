//! The released name and path of [`tinykv_program`], which is in `common/program`.

pub use tinykv_program::{parse, parse_flags, version};
