//! Pairs in files: CSV with the columns `key` and `value`, or JSON lines such as `{"key": "a", "value": "1"}`, by the file's name. Bytes that are not
//! printable are written `\xNN`, so a pair is always one line.
//!
//! Either way can be interrupted at any time. What is done stands beside the file, and the next call goes on behind it.

use std::fs::{self, File, OpenOptions};
use std::hash::{DefaultHasher, Hasher};
use std::io::{BufRead, BufReader, BufWriter, Cursor, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use client::{Client, Mode, Pair};
use futures_util::{Stream, TryStreamExt};
use indicatif::{ProgressBar, ProgressStyle};
use kv_types::text::{escape, unescape};
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::session::range;

/// Pairs that are written at a time; a transaction each, unless they are raw.
const TOGETHER: usize = 1000;

#[derive(Args, Debug)]
pub struct Import {
    /// A file whose name ends in .csv or .jsonl.
    file: PathBuf,
    /// Write raw instead of transactional data.
    #[arg(long)]
    raw: bool,
}

#[derive(Args, Debug)]
pub struct Export {
    /// A file whose name ends in .csv or .jsonl; it must not exist.
    file: PathBuf,
    /// The start of the range, inclusive.
    #[arg(long, value_name = "KEY", default_value = "")]
    from: String,
    /// The end of the range, exclusive; unbounded if omitted.
    #[arg(long, value_name = "KEY")]
    to: Option<String>,
    /// Read raw instead of transactional data.
    #[arg(long)]
    raw: bool,
}

/// A pair as it stands in a file.
#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Row {
    key: String,
    value: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Csv,
    JsonLines,
}

impl Format {
    fn of(path: &Path) -> Result<Self> {
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("csv") => Ok(Self::Csv),
            Some("jsonl") => Ok(Self::JsonLines),
            _ => Err(Error::Usage(format!("{}: the file name must end in .csv or .jsonl", path.display()))),
        }
    }

    /// What stands in front of the first pair.
    fn head(self) -> &'static str {
        if self == Self::Csv { "key,value\n" } else { "" }
    }

    fn write(self, (key, value): &Pair) -> Vec<u8> {
        let row = Row { key: escape(key), value: escape(value) };
        let written = match self {
            Self::JsonLines => serde_json::to_vec(&row).map(|line| [&line[..], b"\n"].concat()).ok(),
            Self::Csv => {
                let mut writer = csv::WriterBuilder::new().has_headers(false).from_writer(Vec::new());
                writer.serialize(&row).ok().and_then(|()| writer.into_inner().ok())
            }
        };
        written.expect("invariant: serialising two strings to memory cannot fail")
    }
}

/// Makes pairs of lines.
struct Parser {
    format: Format,
    /// One for all lines: to build it takes a hundred times as long as to read one.
    csv: csv::Reader<Cursor<Vec<u8>>>,
}

impl Parser {
    fn new(format: Format) -> Self {
        Self { format, csv: csv::ReaderBuilder::new().has_headers(false).flexible(true).from_reader(Cursor::default()) }
    }

    fn read(&mut self, line: &str) -> Result<Pair, String> {
        let row = match self.format {
            Format::JsonLines => serde_json::from_str(line).map_err(|error| error.to_string())?,
            Format::Csv => match &self.fields(line).map_err(|error| error.to_string())? {
                fields if line.contains('\r') || fields.as_slice().contains('\n') => {
                    return Err(
                        "unclosed quote or line break in a field; write a line break as \\x0a or \\x0d".to_owned()
                    );
                }
                fields if fields.len() == 2 => Row { key: fields[0].to_owned(), value: fields[1].to_owned() },
                fields => return Err(format!("expected 2 fields (key and value), found {}", fields.len())),
            },
        };
        let bytes = |text: &str| {
            unescape(text).ok_or_else(|| format!("`{text}`: a backslash must be followed by xNN or another backslash"))
        };
        Ok((bytes(&row.key)?, bytes(&row.value)?))
    }

    fn fields(&mut self, line: &str) -> csv::Result<csv::StringRecord> {
        // A quote that is not closed takes the end of the line into its field.
        *self.csv.get_mut() = Cursor::new([line.as_bytes(), b"\n"].concat());
        self.csv.seek_raw(SeekFrom::Start(0), csv::Position::new())?;
        let mut fields = csv::StringRecord::new();
        self.csv.read_record(&mut fields).map(|_| fields)
    }

    /// The pair in the line of this number, as it is in the file. `None` for the names of the columns, and for an empty line.
    fn read_line(&mut self, number: u64, line: &str) -> Result<Option<Pair>, String> {
        // Spreadsheets begin a file with a byte order mark.
        let line = if number == 1 { line.trim_start_matches('\u{feff}') } else { line };
        let line = line.trim_end_matches(['\n', '\r']);
        if line.is_empty() {
            return Ok(None);
        }
        let (key, value) = self.read(line)?;
        let is_head =
            self.format == Format::Csv && key.eq_ignore_ascii_case(b"key") && value.eq_ignore_ascii_case(b"value");
        Ok((number > 1 || !is_head).then_some((key, value)))
    }
}

/// The file beside `path` that holds the progress of a transfer. Its name includes the keyspace and the kind of data, so
/// that a transfer resumes only with the data that it began with.
fn progress_file(path: &Path, keyspace: Option<u32>, is_raw: bool, extension: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(keyspace.map(|id| format!(".keyspace-{id}")).unwrap_or_default());
    name.push(if is_raw { ".raw." } else { "." });
    name.push(extension);
    name.into()
}

fn at(path: &Path) -> impl Fn(std::io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::File { path: path.clone(), source }
}

fn pair_count(count: u64) -> String {
    if count == 1 { "1 pair".to_owned() } else { format!("{count} pairs") }
}

fn progress(bytes: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:40} {binary_bytes}/{binary_total_bytes}  {msg}  {eta} left");
    ProgressBar::new(bytes).with_style(style.expect("invariant: the template is valid"))
}

/// How many lines an interrupted import has written, by its note. `None` if there is none, or it is of a file with other lines.
fn lines_done(path: &Path, note: &Path) -> Option<u64> {
    let note = fs::read_to_string(note).ok()?;
    let (count, written) = note.trim().split_once(' ')?;
    let (count, mut reader) = (count.parse().ok()?, BufReader::new(File::open(path).ok()?));
    let (mut digest, mut line) = (DefaultHasher::new(), Vec::new());
    for _ in 0..count {
        line.clear();
        reader.read_until(b'\n', &mut line).ok().filter(|length| *length > 0)?;
        digest.write(&line);
    }
    (digest.finish().to_string() == written).then_some(count)
}

impl Import {
    /// Writes all pairs.
    pub async fn run(&self, client: &Client) -> Result<()> {
        let (path, mut parser) = (&self.file, Parser::new(Format::of(&self.file)?));
        let note = progress_file(path, client.keyspace_id(), self.raw, "imported");
        let (done, mut digest) = (lines_done(path, &note).unwrap_or(0), DefaultHasher::new());
        let file = File::open(path).map_err(at(path))?;
        let bar = progress(file.metadata().map_err(at(path))?.len());
        let (mut pairs, mut line, mut read, mut count) = (Vec::new(), String::new(), 0, 0);
        let mut reader = BufReader::new(file);
        loop {
            line.clear();
            let length = reader.read_line(&mut line).map_err(at(path))?;
            read += u64::from(length > 0);
            digest.write(line.as_bytes());
            bar.inc(length as u64);
            if read > done {
                let wrong = |reason| Error::Line { path: path.clone(), line: read, reason };
                pairs.extend(parser.read_line(read, &line).map_err(wrong)?);
            }
            if pairs.len() == TOGETHER || (length == 0 && !pairs.is_empty()) {
                count += pairs.len();
                self.write(client, std::mem::take(&mut pairs)).await?;
                fs::write(&note, format!("{read} {}", digest.finish())).map_err(at(&note))?;
                bar.set_message(format!("{count} pairs"));
            }
            if length == 0 {
                break;
            }
        }
        bar.finish();
        if note.exists() {
            fs::remove_file(&note).map_err(at(&note))?;
        }
        println!("imported {}", pair_count(count as u64));
        Ok(())
    }

    async fn write(&self, client: &Client, pairs: Vec<Pair>) -> Result<()> {
        if self.raw {
            return client.raw().batch_put(pairs).await.map_err(Error::from);
        }
        let transactions = client.transactions();
        let written = transactions.transact(Mode::OPTIMISTIC, |txn| {
            let pairs = pairs.clone();
            Box::pin(async move {
                for (key, value) in pairs {
                    txn.put(key, value).await?;
                }
                Ok(())
            })
        });
        written.await.map_err(Error::from)
    }
}

impl Export {
    /// Writes the file.
    pub async fn run(&self, client: &Client) -> Result<()> {
        let format = Format::of(&self.file)?;
        if self.file.exists() {
            return Err(Error::Usage(format!("{} already exists", self.file.display())));
        }
        let bytes = |text: &str| {
            unescape(text).ok_or_else(|| {
                Error::Usage(format!("invalid key `{text}`: a backslash must be followed by xNN or another backslash"))
            })
        };
        let part = progress_file(&self.file, client.keyspace_id(), self.raw, "part");
        let to = self.to.as_deref().map(bytes).transpose()?;
        let mut file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&part).map_err(at(&part))?;
        let from = match resume(&mut file, format).map_err(at(&part))? {
            Some(last) => [&last[..], b"\0"].concat().into(),
            None => {
                file.write_all(format.head().as_bytes()).map_err(at(&part))?;
                bytes(&self.from)?
            }
        };
        let bar = ProgressBar::new_spinner();
        let out = BufWriter::new(file);
        let count = match self.raw {
            true => write_all(client.raw().scan(range(from, to)), out, format, &bar, &part).await?,
            // One moment for all of them, unless it is interrupted.
            false => {
                write_all(client.transactions().snapshot().await?.scan(range(from, to)), out, format, &bar, &part)
                    .await?
            }
        };
        fs::rename(&part, &self.file).map_err(at(&self.file))?;
        bar.finish_and_clear();
        println!("exported {} to {}", pair_count(count), self.file.display());
        Ok(())
    }
}

async fn write_all(
    pairs: impl Stream<Item = Result<Pair, client::CallError>>,
    mut out: BufWriter<File>,
    format: Format,
    bar: &ProgressBar,
    path: &Path,
) -> Result<u64> {
    let (mut pairs, mut count) = (Box::pin(pairs), 0);
    while let Some(pair) = pairs.try_next().await? {
        out.write_all(&format.write(&pair)).map_err(at(path))?;
        count += 1;
        if count % TOGETHER as u64 == 0 {
            bar.set_message(format!("{count} pairs"));
            bar.tick();
        }
    }
    out.into_inner().map_err(|error| at(path)(error.into_error()))?.sync_all().map_err(at(path))?;
    Ok(count)
}

/// Cuts off what an interrupted export has left of its last line, and returns the key of the one before.
fn resume(file: &mut File, format: Format) -> std::io::Result<Option<Bytes>> {
    let mut text = Vec::new();
    file.read_to_end(&mut text)?;
    let end = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    let last = text[..end].trim_ascii_end().rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    let last = std::str::from_utf8(last).ok().and_then(|line| Parser::new(format).read(line).ok());
    let is_head = text[..end] == *format.head().as_bytes();
    let keep = if last.is_some() && !is_head { end as u64 } else { 0 };
    file.set_len(keep)?;
    file.seek(SeekFrom::Start(keep))?;
    Ok(last.filter(|_| keep > 0).map(|(key, _)| key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_is_a_line_whatever_is_in_it() {
        let pair: Pair = (Bytes::from_static(b"a,\"\n\\ \xff"), Bytes::from_static(b"{}'\r\n"));
        for format in [Format::Csv, Format::JsonLines] {
            let line = String::from_utf8(format.write(&pair)).unwrap();
            assert_eq!(line.matches('\n').count(), 1, "{line}");
            assert_eq!(Parser::new(format).read(line.trim_end()).unwrap(), pair);
        }
        assert!(Parser::new(Format::JsonLines).read("{\"key\": \"a\"}").is_err());
        for wrong in ["a,b,c", "a,\"the first of two lines", "a,1\rb,2"] {
            assert!(Parser::new(Format::Csv).read(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn an_import_goes_on_only_behind_the_lines_that_it_has_written() {
        let folder = tempfile::tempdir().unwrap();
        let (path, note, mut digest) = (folder.path().join("a.csv"), folder.path().join("note"), DefaultHasher::new());
        digest.write(b"a,1\n");
        fs::write(&note, format!("1 {}", digest.finish())).unwrap();
        for (file, done) in [("a,1\nb,mended\n", Some(1)), ("c,1\nb,2\n", None), ("", None)] {
            fs::write(&path, file).unwrap();
            assert_eq!(lines_done(&path, &note), done, "{file:?}");
        }
    }

    #[test]
    fn each_keyspace_and_kind_of_data_has_its_own_progress() {
        let names = [(None, false), (None, true), (Some(0), false), (Some(7), true)]
            .map(|(keyspace, is_raw)| progress_file(Path::new("a.csv"), keyspace, is_raw, "part"));
        let expected = ["a.csv.part", "a.csv.raw.part", "a.csv.keyspace-0.part", "a.csv.keyspace-7.raw.part"];
        assert_eq!(names, expected.map(PathBuf::from));
    }

    #[test]
    fn a_file_of_a_spreadsheet_has_the_same_pairs() {
        for file in [
            "key,value\na,1\nkey,value\n",
            "\u{feff}\"Key\",Value\r\n\"a\",1\r\n\r\nkey,value",
            "\u{feff}a,1\nkey,value",
        ] {
            let mut parser = Parser::new(Format::Csv);
            let lines = (1..).zip(file.split_inclusive('\n'));
            let pairs: Vec<Pair> = lines.filter_map(|(number, line)| parser.read_line(number, line).unwrap()).collect();
            assert_eq!(pairs, [("a".into(), "1".into()), ("key".into(), "value".into())], "{file:?}");
        }
    }

    #[test]
    fn an_interrupted_export_goes_on_behind_its_last_whole_line() {
        let mut file = tempfile::tempfile().unwrap();
        let cases: [(&str, Option<&str>, u64); 4] =
            [("", None, 0), ("key,value\n", None, 0), ("key,value\na,1\nb,2\nc,", Some("b"), 18), ("key,va", None, 0)];
        for (left, last, keeps) in cases {
            file.set_len(0).unwrap();
            file.seek(SeekFrom::Start(0)).unwrap();
            file.write_all(left.as_bytes()).unwrap();
            file.seek(SeekFrom::Start(0)).unwrap();
            let found = resume(&mut file, Format::Csv).unwrap();
            assert_eq!((found.as_deref(), file.metadata().unwrap().len()), (last.map(str::as_bytes), keeps), "{left}");
        }
    }
}
