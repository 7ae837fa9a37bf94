//! `make grade` and `make grade-class`: finds the submissions, and writes their results.
//!
//! Invariants: one submission never keeps another from being graded. A `grade.json` is complete, and is written last.
//! A failure of the grader is never recorded as a grade.

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use super::{
    desk::{Desk, Selection},
    sheet::{self, Sheet},
    upload::archive_stem,
};
use crate::{
    error::{Error, Result, at},
    tree,
};

const TABLE: &str = "class.csv";

/// One entry of a class's directory.
struct Student {
    /// The name of the directory with the results.
    name: OsString,
    upload: PathBuf,
    warning: Option<String>,
}

impl Student {
    fn upload_name(&self) -> Option<String> {
        self.upload.file_name().map(|name| name.to_string_lossy().into_owned())
    }
}

/// Grades a directory or an archive, and writes `grade.json` and `report.txt` into `out`.
pub fn one(upload: &Path, selection: &Selection, out: &Path) -> Result<()> {
    let upload = upload.canonicalize().map_err(at(upload))?;
    let student = Student { name: name_of(&upload), upload, warning: None };
    print!("{}", grade(&mut Desk::new(selection)?, &student, out)?);
    Ok(())
}

/// Grades each directory, archive and source file in `uploads`, and writes a directory for each into `out`, and a
/// table. A student who already has a grade keeps it.
pub fn all(uploads: &Path, selection: &Selection, out: &Path) -> Result<Vec<Sheet>> {
    let mut desk = Desk::new(selection)?;
    let (mut class, mut ungraded, mut reasons) = (Vec::new(), Vec::new(), String::new());
    for student in students(uploads, out, |name| desk.is_source(name))? {
        let results = out.join(&student.name);
        match earlier(&desk, &student, &results).transpose().unwrap_or_else(|| grade(&mut desk, &student, &results)) {
            Ok(sheet) => {
                print!("{}", sheet.summary());
                class.push(sheet);
            }
            Err(error) => {
                let name = sheet::one_line(&student.name.to_string_lossy());
                let reason = sheet::printable(&format!("{name} was not graded: {error}"));
                eprintln!("{reason}");
                reasons.extend(["\n  ", &reason]);
                ungraded.push(name);
            }
        }
    }
    write_atomically(&out.join(TABLE), &sheet::table(&class, &ungraded, &desk.ids()))?;
    match ungraded.is_empty() {
        true => Ok(class),
        false => Err(Error::Usage(format!("{TABLE} is incomplete; fix these causes and grade again:{reasons}"))),
    }
}

fn students(directory: &Path, out: &Path, is_source: impl Fn(&str) -> bool) -> Result<Vec<Student>> {
    let (mut uploads, out) = (Vec::new(), out.canonicalize().ok());
    for entry in fs::read_dir(directory).map_err(at(directory))? {
        let path = entry.map_err(at(directory))?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with('.') || name == "__MACOSX" || out.is_some() && path.canonicalize().ok() == out {
            continue;
        }
        if path.is_dir() || path.is_file() && (archive_stem(&name).is_some() || is_source(&name)) {
            uploads.push(path);
        } else {
            eprintln!("warning: {} was skipped: it is no directory, archive or source file", sheet::one_line(&name));
        }
    }
    uploads.sort();
    let names = Vec::from_iter(uploads.iter().map(|upload| name_of(upload)));
    let student = |(upload, name): (&PathBuf, &OsString)| {
        let mut others = uploads.iter().zip(&names).filter(|(other, _)| *other != upload);
        let rival = others.find(|(other, theirs)| *theirs == name || other.file_name() == Some(name));
        let rival = rival.and_then(|(other, _)| other.file_name());
        let mut name = upload.file_name().filter(|_| rival.is_some()).unwrap_or(name).to_owned();
        if name == TABLE {
            name.push("_");
        }
        let warning = rival.map(|it| format!("{} was submitted too, and has a grade of its own", it.display()));
        Student { name, upload: upload.clone(), warning }
    };
    Ok(uploads.iter().zip(&names).map(student).collect())
}

/// The student's name: that of the directory, or of the archive without its extension.
fn name_of(upload: &Path) -> OsString {
    let name = upload.file_name().unwrap_or_default();
    name.to_str().filter(|_| !upload.is_dir()).and_then(archive_stem).map_or_else(|| name.to_owned(), OsString::from)
}

/// The grade that an earlier run left in `results`, unless it is that of another upload.
fn earlier(desk: &Desk, student: &Student, results: &Path) -> Result<Option<Sheet>> {
    let path = results.join("grade.json");
    let Some(json) = tree::read_if_present(&path)? else { return Ok(None) };
    let sheet: Sheet =
        serde_json::from_slice(&json).map_err(|error| Error::Sheet { path, reason: error.to_string() })?;
    if sheet.upload.is_some() && sheet.upload != student.upload_name() {
        return Ok(None);
    }
    if let Some(graded) = sheet.projects.iter().find(|graded| desk.scores_otherwise(graded)) {
        return Err(Error::Usage(format!(
            "{} was graded with {}; set that in lab/design/track.toml, or delete the directory to grade it again",
            results.display(),
            graded.scoring.unwrap_or_default().setting()
        )));
    }
    match sheet.edition.as_ref().filter(|title| desk.excludes(title)) {
        Some(title) => Err(Error::Usage(format!(
            "{} has a grade from edition {title}, which EDITION excludes; delete that directory to grade it again",
            results.display()
        ))),
        None => Ok(Some(sheet)),
    }
}

fn grade(desk: &mut Desk, student: &Student, out: &Path) -> Result<Sheet> {
    let mut sheet = desk.grade(&student.name.to_string_lossy(), &student.upload)?;
    sheet.upload = student.upload_name();
    sheet.warnings.extend(student.warning.clone());
    write_atomically(&out.join("report.txt"), &sheet.to_string())?;
    let json = serde_json::to_string_pretty(&sheet).expect("invariant: a grade sheet can be serialised");
    write_atomically(&out.join("grade.json"), &(json + "\n")).map(|()| sheet)
}

/// Replaces a file, so that a reader finds either all of the old text or all of the new.
pub(super) fn write_atomically(file: &Path, text: &str) -> Result<()> {
    let partial = file.with_file_name(".partial");
    tree::write(&partial, text)?;
    fs::File::open(&partial).and_then(|it| it.sync_all()).and_then(|()| fs::rename(&partial, file)).map_err(at(file))
}
