//! Compiles RocksDB once per machine.
//!
//! The `librocksdb-sys` crate would compile RocksDB's 343 sources one by one, again for every target folder. `.cargo/config.toml`
//! (`ROCKSDB_LIB_DIR`) tells it that the library is there already, and this script sees to that, while cargo goes on with what does
//! not need it:
//!
//! - Neighbouring sources are compiled together, as one file that includes them. They share their headers, which are most of the work.
//! - With clang++, the headers that most sources include are precompiled.
//! - Parts of RocksDB that nothing here can reach are left out, and clang++ is taken where there is one: it needs a third less time than g++.
//! - The library is kept in the user's cache folder (`~/.cache/tinykv`), under a name that stands for version, compiler and flags.
//!   All target folders of the machine link it. It is whole or not there, and of several builds one compiles while the others wait.
//!
//! Whoever sets `ROCKSDB_LIB_DIR` to a library of his own, or `ROCKSDB_COMPILE=1` for the other crate's way, gets that.

use std::{
    collections::hash_map::DefaultHasher,
    env, fs,
    fs::File,
    hash::{Hash, Hasher},
    io,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, SystemTime},
};

/// How many files the sources become. Fewer would leave a core idle at the end and take more than 2 GB of memory.
const FILES: usize = 14;
/// Parsing these headers and instantiating their templates would otherwise take a third of each file's time.
const PRECOMPILED: [&str; 3] =
    ["db/db_impl/db_impl.h", "rocksdb/utilities/options_type.h", "table/block_based/block_based_table_reader.h"];
/// Sources that run at the start or never, here. The compiler spends a fifth of its time on making them fast if it is let.
const CALM: [&str; 3] = ["options/", "tools/", "utilities/"];
/// The path of every write. Even the unoptimised library optimises these sources, and the checksums.
const HOT: [&str; 4] = ["db/memtable.cc", "db/write_batch.cc", "memtable/skiplistrep.cc", "util/comparator.cc"];
/// What makes clang++ less eager: functions of some size are called instead of copied into their callers, and loops stay as they are. That
/// saves an eighth of its time, and RocksDB is as fast.
const LESS_EAGER: [&str; 6] =
    ["-mllvm", "-inline-threshold=60", "-mllvm", "-inlinehint-threshold=100", "-fno-vectorize", "-fno-slp-vectorize"];
/// Sources to which neither the database nor its C interface refers. If a later version does, the linker names what is missing.
const UNUSED: [&str; 13] = [
    "tools/dump/",
    "utilities/agg_merge/",
    "utilities/blob_db/",
    "utilities/cache_dump_load",
    "utilities/cassandra/",
    "utilities/env_mirror",
    "utilities/fault_injection",
    "utilities/leveldb_options/",
    "utilities/option_change_migration/",
    "utilities/persistent_cache/",
    "utilities/secondary_index/",
    "utilities/simulator_cache/",
    "utilities/sorted_run_builder/",
];

fn main() {
    for name in ["ROCKSDB_LIB_DIR", "ROCKSDB_COMPILE", "XDG_CACHE_HOME", "HOME"] {
        println!("cargo::rerun-if-env-changed={name}");
    }
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=src/crc32c.cc");
    if !is_asked_for() {
        return;
    }
    let sources = PathBuf::from(variable("DEP_ROCKSDB_CARGO_MANIFEST_DIR"));
    let compiler = compiler(&sources);
    let folder = keep(&sources, &compiler).unwrap_or_else(|error| panic!("RocksDB's library cannot be kept: {error}"));
    println!("cargo::rustc-link-search=native={}", folder.display());
    // If somebody empties the cache, the next build fills it.
    println!("cargo::rerun-if-changed={}", folder.join("librocksdb.a").display());
}

/// True if `librocksdb-sys` was told by `.cargo/config.toml` that the library is there; by that of another copy of the tree, if a program
/// of that copy has started this build. Where cargo does not read that file, the user sets the variable.
fn is_asked_for() -> bool {
    let compiles_itself = env::var("ROCKSDB_COMPILE").is_ok_and(|value| value == "1" || value.to_lowercase() == "true");
    let folder = env::var_os("ROCKSDB_LIB_DIR").unwrap_or_default();
    !compiles_itself && Path::new(&folder).ends_with("storage/rocksdb-library")
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|_| panic!("cargo sets {name}"))
}

/// All optimised profiles share one library. The unoptimised one compiles in less than half the time.
fn opt_level() -> u32 {
    if variable("OPT_LEVEL") == "0" { 0 } else { 2 }
}

/// The C++ compiler with the definitions and flags that `librocksdb-sys` would use.
fn compiler(sources: &Path) -> cc::Build {
    let mut build = cc::Build::new();
    let asked_for = ["CXX", "TARGET_CXX", "HOST_CXX"].iter().any(|name| env::var_os(name).is_some());
    if !asked_for && Command::new("clang++").arg("--version").output().is_ok_and(|said| said.status.success()) {
        build.compiler("clang++");
    }
    build.cpp(true).std("c++20").flag("-include").flag("cstdint").warnings(false).cargo_metadata(false);
    build.opt_level(opt_level()).debug(false).force_frame_pointer(false);
    if build.try_get_compiler().is_ok_and(|tool| tool.is_like_clang()) {
        LESS_EAGER.iter().for_each(|flag| _ = build.flag(flag));
    }
    for folder in ["rocksdb/include", "rocksdb", ""] {
        build.include(sources.join(folder));
    }
    build.include(variable("DEP_LZ4_INCLUDE")).define("LZ4", "1");
    for name in
        ["NDEBUG", "HAVE_ALIGNED_NEW", "HAVE_UINT128_EXTENSION", "ROCKSDB_PLATFORM_POSIX", "ROCKSDB_LIB_IO_POSIX"]
    {
        build.define(name, None);
    }
    match variable("CARGO_CFG_TARGET_OS").as_str() {
        "linux" => {
            build.define("OS_LINUX", None);
            for present in ["SCHED_GETCPU", "AUXV_GETAUXVAL", "FALLOCATE", "RANGESYNC"] {
                build.define(&format!("ROCKSDB_{present}_PRESENT"), None);
            }
        }
        "macos" => {
            build.define("OS_MACOSX", None);
        }
        other => panic!("RocksDB's flags for {other} are not known here; set ROCKSDB_COMPILE=1"),
    }
    build
}

/// Returns the folder with the library, compiled if it is not there yet.
fn keep(sources: &Path, compiler: &cc::Build) -> io::Result<PathBuf> {
    let (cache, name) = (cache(), name(sources, compiler)?);
    let (kept, building) = (cache.join(&name), cache.join(format!("{name}.building")));
    if kept.join("librocksdb.a").exists() {
        return Ok(kept);
    }
    fs::create_dir_all(&cache)?;
    let lock = File::create(cache.join("lock"))?;
    lock.lock()?;
    if !kept.join("librocksdb.a").exists() {
        // What an interrupted build has left.
        remove(&building)?;
        remove(&kept)?;
        fs::create_dir(&building)?;
        compile(sources, compiler, &building)?;
        backdate(&building.join("librocksdb.a"))?;
        fs::rename(&building, &kept)?;
    }
    Ok(kept)
}

/// Cargo treats a watched file that is newer than the start of this script as changed. The next build would then
/// recompile every crate that depends on RocksDB.
fn backdate(library: &Path) -> io::Result<()> {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    File::options().append(true).open(library)?.set_modified(SystemTime::now() - DAY)
}

/// Where libraries are kept: the user's cache folder, or the target folder where there is none.
fn cache() -> PathBuf {
    let given = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let cache = given("XDG_CACHE_HOME").or_else(|| Some(given("HOME")?.join(".cache")));
    cache.map_or_else(|| PathBuf::from(variable("OUT_DIR")), |cache| cache.join("tinykv"))
}

/// A name for all that the library depends on: `rocksdb-11.8.1-0123456789abcdef`.
fn name(sources: &Path, compiler: &cc::Build) -> io::Result<String> {
    let tool = compiler.try_get_compiler().map_err(io::Error::other)?;
    let version = tool.to_command().arg("--version").output()?;
    let mut hasher = DefaultHasher::new();
    (tool.path(), version.stdout, variable("TARGET"), fs::read("build.rs")?, fs::read("src/crc32c.cc")?)
        .hash(&mut hasher);
    // Where the headers lie differs between users and says nothing; what is in them is told by the version.
    let says_something = |word: &&std::ffi::OsString| !Path::new(word).is_absolute();
    tool.args().iter().filter(says_something).for_each(|word| word.hash(&mut hasher));
    let folder = sources.file_name().unwrap_or_default().to_string_lossy();
    let version = folder.rsplit('+').next().unwrap_or_default();
    Ok(format!("rocksdb-{version}-{:016x}", hasher.finish()))
}

fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Compiles the library into `folder`, in which nothing else is left.
fn compile(sources: &Path, compiler: &cc::Build, folder: &Path) -> io::Result<()> {
    let list = fs::read_to_string(sources.join("rocksdb_lib_sources.txt"))?;
    // The list's version file is made by RocksDB's own build; the crate brings another one. Checksums are compiled by ourselves.
    let replaced = ["util/build_version.cc", "util/crc32c.cc"];
    let unused = |name: &str| UNUSED.iter().any(|part| name.starts_with(part));
    let list = list.lines().map(str::trim).filter(|name| !name.is_empty() && !replaced.contains(name) && !unused(name));
    let (calm, busy): (Vec<&str>, Vec<&str>) = list.partition(|name| CALM.iter().any(|part| name.starts_with(part)));
    let size = (calm.len() + busy.len()).div_ceil(FILES);
    if let Err(error) = archive(sources, compiler, folder, &calm, &busy, size) {
        println!("cargo::warning=RocksDB's sources do not compile together: {error}");
        println!("cargo::warning=each is compiled alone now, which takes three times as long");
        archive(sources, compiler, folder, &calm, &busy, 1).map_err(io::Error::other)?;
    }
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "a") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Compiles a file for each `size` sources, and puts all of them into the library.
fn archive(
    sources: &Path,
    compiler: &cc::Build,
    folder: &Path,
    calm: &[&str],
    busy: &[&str],
    size: usize,
) -> Result<(), cc::Error> {
    let join = |kind: &str, list: &[&str], except: &[&str]| -> Vec<PathBuf> {
        let write = |(number, group): (usize, &[&str])| {
            let file = folder.join(format!("{kind}{number}.cc"));
            let group = Vec::from_iter(group.iter().copied().filter(|name| !except.contains(name)));
            fs::write(&file, includes(&group)).expect("the folder was made just now");
            file
        };
        list.chunks(size).enumerate().map(write).collect()
    };
    let hot: &[&str] = if opt_level() == 0 { &HOT } else { &[] };
    let (calm, busy) = (join("calm", calm, hot), join("busy", busy, hot));
    let mut build = compiler.clone();
    build.out_dir(folder).opt_level(2).files(join("hot", hot, &[]));
    // Each level needs its own precompiled header: recent versions of clang++ reject one from another level.
    for (files, level) in [(busy, opt_level()), (calm, opt_level().min(1))] {
        let mut part = compiler.clone();
        part.out_dir(folder).opt_level(level);
        if size > 1 && part.try_get_compiler()?.is_like_clang() {
            match precompile(&part, folder) {
                Ok(header) => _ = part.flag("-include-pch").flag(header),
                Err(error) => println!("cargo::warning=compiling RocksDB without precompiled headers: {error}"),
            }
        }
        build.objects(part.files(files).try_compile_intermediates()?);
    }
    // The checksum's source renames functions with macros, which must precede every header.
    build.file("src/crc32c.cc").file(sources.join("build_version.cc")).try_compile("rocksdb")
}

/// Precompiles [`PRECOMPILED`] with clang++, and returns the resulting file.
fn precompile(compiler: &cc::Build, folder: &Path) -> Result<PathBuf, cc::Error> {
    let (header, precompiled) = (folder.join("common.hpp"), folder.join("common.pch"));
    fs::write(&header, includes(&PRECOMPILED))?;
    let mut command = compiler.try_get_compiler()?.to_command();
    let output = command.arg("-fpch-instantiate-templates").arg(header).arg("-o").arg(&precompiled).output()?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(precompiled)
}

fn includes(files: &[&str]) -> String {
    files.iter().map(|name| format!("#include \"{name}\"\n")).collect()
}
