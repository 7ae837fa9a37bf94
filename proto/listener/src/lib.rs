//! The released name and path of [`tinykv_listener`], which is in `common/listener`.

pub use tinykv_listener::{Connection, Counted, FileBudget, Http2, Listener, Protocol, raise_file_limit, serve};
