//! Keeps `librocksdb-sys` from compiling RocksDB in builds that do not read `.cargo/config.toml`.
//!
//! `cargo install --git` ignores that file and uses a new target directory for each package, so `librocksdb-sys` would compile
//! RocksDB three times. No manifest can set `ROCKSDB_LIB_DIR` for a dependency's build script, but the workspace's `[patch]` can
//! replace a crate that the script calls. It calls [`from_env`] once it has decided to compile RocksDB, and before it compiles
//! anything. This crate then restarts the script with `ROCKSDB_LIB_DIR` set, and `rocksdb-library` provides the library.
//!
//! Invariant: only `librocksdb-sys` depends on this crate. `scripts/lint.sh` checks that, and `scripts/check-rocksdb-once.sh` checks
//! the effect. If a later `librocksdb-sys` no longer calls this crate, `cargo install` still works, but slowly.

use std::env;

/// A flag of rustc, as far as `librocksdb-sys` needs it.
#[non_exhaustive]
pub enum Flag {
    /// `-C opt=value`.
    Codegen {
        /// The option's name.
        opt: String,
        /// Its value, if it has one.
        value: Option<String>,
    },
}

/// The `-C` flags of this build. Does not return if `rocksdb-library` can provide RocksDB instead.
pub fn from_env() -> impl Iterator<Item = Flag> {
    #[cfg(unix)]
    if can_use_cached_library() {
        restart_build_script();
    }
    let encoded = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default().replace("-C\x1f", "-C");
    let options = encoded.split('\x1f').filter_map(|flag| flag.strip_prefix("-C")?.split_once('='));
    let flags = options.map(|(opt, value)| Flag::Codegen { opt: opt.to_owned(), value: Some(value.to_owned()) });
    flags.collect::<Vec<_>>().into_iter()
}

#[cfg(unix)]
fn can_use_cached_library() -> bool {
    let variable = |name| env::var(name).unwrap_or_default().to_lowercase();
    variable("CARGO_PKG_NAME") == "librocksdb-sys"
        && ["linux", "macos"].contains(&variable("CARGO_CFG_TARGET_OS").as_str())
        && !["1", "true"].contains(&variable("ROCKSDB_COMPILE").as_str())
        // The script is restarted at most once.
        && env::var_os("ROCKSDB_LIB_DIR").is_none()
}

#[cfg(unix)]
fn restart_build_script() -> ! {
    use std::{os::unix::process::CommandExt, process::Command};

    // The build script of `rocksdb-library` sees this as DEP_ROCKSDB_USE_CACHE.
    println!("cargo:use_cache=1");
    let script = env::current_exe().expect("a build script can find its own executable");
    // Any directory will do: `rocksdb-library` adds the one with the library to the linker's search path.
    let directory = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    let error = Command::new(script).env("ROCKSDB_LIB_DIR", directory).exec();
    panic!(
        "cannot restart the build script of librocksdb-sys: {error}; set ROCKSDB_COMPILE=1 to build without the cache"
    );
}
