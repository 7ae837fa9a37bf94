//! Reads the source files of an upload into memory, from directories and archives alike.
//!
//! Invariants: no link is followed, and every path is relative and has no `..`. An archive counts as a directory with
//! its name. Text is UTF-8 with Unix line ends. Time and memory are bounded, whatever the upload holds.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read},
    path::Path,
};

use super::{Layout, file_name, generated::Generated};
pub use crate::grade::given::Texts;
use crate::grade::submission::decode;

/// The limits that docs/lab/grading.md states.
pub const LARGEST_SOURCE: u64 = 1 << 20;
const MOST_SOURCE_BYTES: usize = 64 << 20;
const MOST_ENTRIES: usize = 200_000;
const LONGEST_PATH: usize = 1024;

/// The extensions of archives, longer ones first. Some are only recognised in order to be rejected with a reason.
const ARCHIVES: [&str; 12] =
    [".tar.gz", ".tar.bz2", ".tar.xz", ".tar.zst", ".tar", ".tgz", ".tbz2", ".txz", ".gz", ".zip", ".rar", ".7z"];

/// What has been read of an upload.
pub struct Files<'a> {
    layout: &'a Layout,
    /// The files that may matter to the grader.
    pub texts: Texts,
    /// What could not be read, and why. Each starts with the path.
    pub problems: Vec<String>,
    /// The directories in `lab/design`.
    pub released: BTreeSet<String>,
    generated: Generated,
    entries: usize,
    source_bytes: usize,
    #[cfg(feature = "archives")]
    pub(super) unpacked: super::archive::Usage,
}

impl<'a> Files<'a> {
    /// Reads a directory or a single file. The error is the reason why none of it is graded.
    pub fn read(upload: &Path, layout: &'a Layout) -> io::Result<Self> {
        let mut files = Self::read_once(upload, layout, Generated::default())?;
        if files.source_bytes > MOST_SOURCE_BYTES || files.generated.has_skipped_a_module() {
            // This time, the generated directories are known from the start.
            files.texts.clear();
            files = Self::read_once(upload, layout, files.generated)?;
        }
        if files.source_bytes > MOST_SOURCE_BYTES {
            return Err(too_large(&format!("{} MiB of source code", MOST_SOURCE_BYTES >> 20)));
        }
        files.texts.retain(|path, _| !files.generated.is_marked(path));
        files.problems.retain(|problem| !files.generated.is_marked(problem));
        Ok(files)
    }

    fn read_once(upload: &Path, layout: &'a Layout, generated: Generated) -> io::Result<Self> {
        let mut files = Self {
            layout,
            texts: Texts::new(),
            problems: Vec::new(),
            released: BTreeSet::new(),
            generated,
            entries: 0,
            source_bytes: 0,
            #[cfg(feature = "archives")]
            unpacked: Default::default(),
        };
        let name = upload.file_name().unwrap_or_default().to_string_lossy();
        if upload.is_dir() {
            files.add_directory(upload, "")?;
        } else if layout.is_source(&name) {
            // A learning platform puts the student's name before that of a single file.
            let entry = layout.solutions.iter().map(|it| it.entry.as_str()).find(|entry| name.ends_with(entry));
            files.add_source(entry.unwrap_or(&name), File::open(upload)?)?;
        } else {
            files.add_archive(&name, File::open(upload)?)?;
        }
        Ok(files)
    }

    fn add_directory(&mut self, directory: &Path, parent: &str) -> io::Result<()> {
        let mut entries =
            fs::read_dir(directory).map_err(host_error(&format!("./{parent}")))?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in entries {
            let Some(path) = self.admit(parent, &entry.file_name().to_string_lossy())? else { continue };
            let kind = entry.file_type()?;
            if kind.is_dir() {
                self.add_directory(&entry.path(), &path)?;
            } else if !kind.is_file() {
                self.skip_link(&path);
            } else if self.is_source(&path) {
                self.add_source(&path, File::open(entry.path()).map_err(host_error(&path))?)?;
            } else if self.is_archive(&path) {
                self.add_archive(&path, File::open(entry.path()).map_err(host_error(&path))?)?;
            }
        }
        Ok(())
    }

    /// Counts the entry `name` of a directory or archive, and returns its path unless it is skipped.
    pub(super) fn admit(&mut self, parent: &str, name: &str) -> io::Result<Option<String>> {
        self.entries += 1;
        if self.entries > MOST_ENTRIES {
            return Err(too_large(&format!("{MOST_ENTRIES} files")));
        }
        // Some Windows programs separate the names in a zip file with backslashes.
        let parts = parent.split('/').chain(name.split(['/', '\\']));
        let parts: Vec<&str> = parts.filter(|part| !["", "."].contains(part)).collect();
        // `zip work.zip ../lab` writes such names. Nothing is unpacked by its name, so they are only made harmless.
        let parts: Vec<&str> = parts.into_iter().map(|part| if part == ".." { "(parent)" } else { part }).collect();
        let path = parts.join("/");
        if path.len() > LONGEST_PATH {
            return Err(too_large(&format!("{LONGEST_PATH} bytes in the path of a file")));
        }
        if self.generated.skips(&path, self.layout) {
            return Ok(None);
        }
        self.released.extend(parts.windows(3).find(|it| it[..2] == ["lab", "design"]).map(|it| it[2].to_owned()));
        Ok(Some(path))
    }

    pub(super) fn is_source(&self, path: &str) -> bool {
        self.layout.is_source(path) || crate::grade::answer::is_answer(path)
    }

    /// Whether it is an archive of the student's, and not test data of the handout.
    pub(super) fn is_archive(&self, path: &str) -> bool {
        archive_stem(file_name(path)).is_some() && self.layout.given_path(path).is_none()
    }

    pub(super) fn skip_link(&mut self, path: &str) {
        self.problems.push(format!("{path} was skipped: it is a link or a special file; upload the file itself"));
    }

    pub(super) fn add_source(&mut self, path: &str, contents: impl Read) -> io::Result<()> {
        if self.source_bytes > MOST_SOURCE_BYTES {
            return Ok(());
        }
        let mut bytes = Vec::new();
        self.source_bytes += path.len() + contents.take(LARGEST_SOURCE + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > LARGEST_SOURCE {
            self.problems.push(format!("{path} was skipped: it is larger than {} MiB", LARGEST_SOURCE >> 20));
        } else {
            self.texts.insert(path.to_owned(), decode(&bytes));
        }
        Ok(())
    }

    #[cfg(not(feature = "archives"))]
    fn add_archive(&mut self, path: &str, _: File) -> io::Result<()> {
        Err(host_error(path)(io::Error::other("this build reads no archives; use `make grade`")))
    }
}

/// A failure of the grader's machine, and what it concerns.
#[derive(Debug, thiserror::Error)]
#[error("{0}: {1}")]
struct HostError(String, io::Error);

/// Marks an error as the machine's.
pub fn host_error(subject: &str) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::other(HostError(subject.to_owned(), error))
}

/// Whether the machine is at fault. The only system error that contents can cause is a seek to an invalid offset.
pub fn is_host_error(error: &io::Error) -> bool {
    error.raw_os_error().is_some() && error.kind() != io::ErrorKind::InvalidInput
        || error.get_ref().is_some_and(|it| it.is::<HostError>())
}

/// The error for an upload that exceeds a limit.
pub fn too_large(limit: &str) -> io::Error {
    let remedy = "upload only your source files, without `target` and `.git`";
    io::Error::new(io::ErrorKind::FileTooLarge, format!("it is too large, with more than {limit}; {remedy}"))
}

/// The name of an archive without its extension, or `None` for another file.
pub fn archive_stem(name: &str) -> Option<&str> {
    let lowercase = name.to_ascii_lowercase();
    ARCHIVES.iter().find_map(|extension| Some(&name[..lowercase.strip_suffix(extension)?.len()]))
}
