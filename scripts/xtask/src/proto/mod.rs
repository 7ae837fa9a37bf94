//! `cargo x proto`: generates the code of the messages and services, `src/generated/` of their crates, from the .proto files beside it.
//!
//! protox compiles the .proto files, so no protoc is needed; prost writes the messages, [`services`] the services, and rustfmt brings it into shape. The result
//! depends on the input and on the locked crate versions alone, so `--check` can compare byte for byte.

mod extensions;
mod services;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use self::services::Services;
use crate::{
    error::{Error, Result, at},
    tree,
};

/// Files by their path, with their content.
type Files = BTreeMap<PathBuf, String>;

/// The crates with generated code. Each has its sources in `proto/` and what becomes of them in `src/generated/`.
const CRATES: [&str; 2] = ["proto/eraftpb", "proto"];

/// The messages of released packages that can gain fields. List each new message here.
const GROWING: &[&str] = &[
    ".healthpb.CanStopRequest",
    ".healthpb.CheckReadyRequest",
    ".healthpb.RedundancyResponse",
    ".healthpb.RegionIds",
    ".healthpb.RejectedChange",
    ".healthpb.ReplicaReport",
    ".healthpb.ReportReplicasRequest",
];

/// Replaces the committed code by what the .proto files give.
pub fn generate() -> Result<()> {
    let fresh = compile()?;
    for path in committed()?.keys().filter(|path| !fresh.contains_key(*path)) {
        fs::remove_file(path).map_err(at(path))?;
    }
    for (path, content) in &fresh {
        let folder = path.parent().expect("invariant: generated code is in a directory");
        fs::create_dir_all(folder).map_err(at(folder))?;
        fs::write(path, content).map_err(at(path))?;
    }
    println!("wrote {} files to src/generated in {}", fresh.len(), CRATES.join(", "));
    Ok(())
}

/// Fails with [`Error::Stale`] if the committed code is not what the .proto files give.
pub fn check() -> Result<()> {
    let (fresh, committed) = (compile()?, committed()?);
    let paths = fresh.keys().chain(committed.keys().filter(|path| !fresh.contains_key(*path)));
    let stale = paths.filter(|path| fresh.get(*path) != committed.get(*path));
    let files: Vec<String> =
        stale.map(|path| path.strip_prefix(tree::root()).unwrap_or(path).display().to_string()).collect();
    if files.is_empty() { Ok(()) } else { Err(Error::Stale { files }) }
}

/// The generated code that is there.
fn committed() -> Result<Files> {
    let mut files = Files::new();
    for name in CRATES {
        files.extend(read_folder(&tree::root().join(name).join("src/generated"))?);
    }
    Ok(files)
}

/// Compiles all .proto files in a scratch folder and returns the formatted code, each file at the place where it belongs.
fn compile() -> Result<Files> {
    let folders = CRATES.map(|name| tree::root().join(name).join("proto"));
    let mut sources = Vec::new();
    for folder in &folders {
        sources
            .extend(read_folder(folder)?.into_keys().filter(|path| path.extension().is_some_and(|it| it == "proto")));
    }
    let invalid = |error| Error::Protobuf(format!("{error:?}"));
    let mut compiler = protox::Compiler::new(&folders).map_err(invalid)?;
    compiler.include_source_info(true).include_imports(true).open_files(&sources).map_err(invalid)?;
    let pool = compiler.descriptor_pool();
    extensions::check_numbers(&pool)?;

    let scratch = tempfile::tempdir().map_err(at("temporary directory"))?;
    let mut config = prost_build::Config::new();
    config.bytes(["."]).btree_map(["."]);
    // Messages are moved around a lot, and hardly one carries a snapshot: without the box it would make every one twice as large.
    config.boxed(".eraftpb.Message.snapshot");
    // What a box is in gets no hash by itself. Searches through the states of a group need one.
    config.type_attribute(".eraftpb.Message", "#[derive(Eq, Hash)]");
    // An answer has thousands of pairs, and hardly one carries an error, which is many times larger than a pair.
    config.boxed(".kvrpcpb.KvPair.error");
    config.type_attribute(format!(".{}", extensions::PACKAGE), "#[non_exhaustive]");
    for message in GROWING {
        config.type_attribute(message, "#[non_exhaustive]");
    }
    config.out_dir(scratch.path()).service_generator(Box::<Services>::default());
    config.compile_fds(compiler.file_descriptor_set()).map_err(at(scratch.path()))?;
    let path = scratch.path().join(extensions::PACKAGE).with_extension("rs");
    let code = fs::read_to_string(&path).map_err(at(&path))? + &extensions::one_of_impls(&pool);
    fs::write(&path, code).map_err(at(&path))?;
    format(scratch.path())?;
    Ok(read_folder(scratch.path())?.into_iter().map(|(path, code)| (place(&path, &sources), code)).collect())
}

/// Where generated code belongs: into the crate that has the source of the same name.
fn place(generated: &Path, sources: &[PathBuf]) -> PathBuf {
    let source = sources.iter().find(|source| source.file_stem() == generated.file_stem());
    let folder =
        source.and_then(|source| source.parent()?.parent()).expect("invariant: a package is named like its file");
    folder.join("src/generated").join(generated.file_name().unwrap_or_default())
}

/// Runs rustfmt with the settings of the tree on every file of `folder`.
fn format(folder: &Path) -> Result<()> {
    let output = Command::new("rustfmt")
        .arg("--edition=2024")
        .arg("--config-path")
        .arg(tree::root())
        .args(read_folder(folder)?.keys())
        .output()
        .map_err(|error| Error::Rustfmt(error.to_string()))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(Error::Rustfmt(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
    }
}

/// The files of `folder` (not of folders in it) with their content; empty if there is no such folder.
fn read_folder(folder: &Path) -> Result<Files> {
    let mut files = Files::new();
    if !folder.exists() {
        return Ok(files);
    }
    for entry in fs::read_dir(folder).map_err(at(folder))? {
        let path = entry.map_err(at(folder))?.path();
        if path.is_file() {
            let content = fs::read_to_string(&path).map_err(at(&path))?;
            files.insert(path, content);
        }
    }
    Ok(files)
}
