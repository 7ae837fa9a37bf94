//! The flags that tell an import how to read a file. Each one decides a case that the file alone leaves open.

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;

use super::Format;

#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Reading the file")]
pub struct ReadOptions {
    /// The format. By default it follows from the file name and the content.
    #[arg(long, value_enum, ignore_case = true)]
    pub(super) format: Option<InputFormat>,
    /// The encoding of a file without a byte order mark, such as windows-1252 or shift_jis. The default is UTF-8.
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub(super) encoding: Option<&'static Encoding>,
    /// The character between fields, or `tab`. Comma, semicolon, tab and pipe are detected.
    #[arg(long, value_name = "CHAR", value_parser = parse_delimiter)]
    pub(super) delimiter: Option<char>,
    /// Skip the first N lines.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) skip_lines: u64,
    /// The first row names the columns, whatever the names are.
    #[arg(long, conflicts_with = "no_header")]
    pub(super) header: bool,
    /// The first row is a pair.
    #[arg(long)]
    pub(super) no_header: bool,
    /// The column or JSON field with the keys: a name, or a column number from 1.
    #[arg(long, value_name = "COLUMN")]
    pub(super) key_column: Option<String>,
    /// The column or JSON field with the values: a name, or a column number from 1.
    #[arg(long, value_name = "COLUMN")]
    pub(super) value_column: Option<String>,
    /// What a backslash means. By default it follows from the file.
    #[arg(long, value_enum, value_name = "MEANING")]
    pub(super) backslashes: Option<Backslashes>,
    /// Remove the spaces around unquoted fields.
    #[arg(long)]
    pub(super) trim: bool,
    /// Read double quotes around a field as CSV quoting, also in a tab-separated file.
    #[arg(long, conflicts_with = "no_quotes")]
    pub(super) quotes: bool,
    /// Read double quotes as ordinary characters.
    #[arg(long)]
    pub(super) no_quotes: bool,
    /// Skip every line that starts with #.
    #[arg(long)]
    pub(super) comments: bool,
    /// Read every line that starts with # as a pair.
    #[arg(long, conflicts_with = "comments")]
    pub(super) no_comments: bool,
    /// What a JSON null or PostgreSQL's NULL means as a value. By default it is refused.
    #[arg(long, value_enum, value_name = "MEANING")]
    pub(super) nulls: Option<Nulls>,
    /// In PostgreSQL's formats, keep a column that looks like bytea as text.
    #[arg(long)]
    pub(super) no_bytea: bool,
    /// Accept a row with a value and an empty key.
    #[arg(long)]
    pub(super) allow_empty_key: bool,
    /// Ignore expires_at: write every pair, and let none expire.
    #[arg(long)]
    pub(super) ignore_expiry: bool,
}

impl ReadOptions {
    /// The flags that were passed, but mean nothing in `format`.
    pub(super) fn unused_in(&self, format: InputFormat) -> Vec<&'static str> {
        use InputFormat::{Csv, Etcd, Jsonl, Postgres, PostgresCsv, Tsv};
        let (is_csv, is_table) = (matches!(format, Csv | Tsv), matches!(format, Csv | Tsv | Postgres | PostgresCsv));
        let flags = [
            ("--delimiter", self.delimiter.is_some(), is_table),
            ("--header", self.header, is_table),
            ("--no-header", self.no_header, is_table),
            ("--trim", self.trim, is_table),
            ("--quotes", self.quotes, is_csv),
            ("--no-quotes", self.no_quotes, is_table && format != PostgresCsv),
            ("--nulls", self.nulls.is_some(), !is_csv && (format != Etcd || self.nulls == Some(Nulls::Empty))),
            ("--no-bytea", self.no_bytea, format.is_postgres()),
            ("--backslashes", self.backslashes.is_some(), is_csv || format == Jsonl),
            ("--key-column", self.key_column.is_some(), format != Etcd),
            ("--value-column", self.value_column.is_some(), format != Etcd),
        ];
        flags.into_iter().filter(|(_, is_passed, applies)| *is_passed && !applies).map(|(flag, ..)| flag).collect()
    }

    /// The value that stands for a null, or `None` if its row is skipped.
    pub(super) fn null_value(&self) -> Result<Option<&'static str>, String> {
        match self.nulls {
            None => Err("the value is null; pass --nulls skip, --nulls empty or --nulls text".to_owned()),
            Some(Nulls::Skip) => Ok(None),
            Some(Nulls::Empty) => Ok(Some("")),
            Some(Nulls::Text) => Ok(Some("null")),
        }
    }
}

/// The formats of an export, and those that only an import knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum InputFormat {
    Csv,
    Tsv,
    /// JSON Lines, or a JSON array.
    #[value(alias = "json")]
    Jsonl,
    /// The default text format of PostgreSQL's \copy.
    Postgres,
    /// The CSV format of PostgreSQL's \copy, with its NULL and bytea.
    PostgresCsv,
    /// The output of `etcdctl get -w json`.
    Etcd,
}

impl InputFormat {
    pub(super) fn of_export(self) -> Option<Format> {
        match self {
            Self::Csv => Some(Format::Csv),
            Self::Tsv => Some(Format::Tsv),
            Self::Jsonl => Some(Format::Jsonl),
            Self::Postgres | Self::PostgresCsv | Self::Etcd => None,
        }
    }

    pub(super) fn is_postgres(self) -> bool {
        matches!(self, Self::Postgres | Self::PostgresCsv)
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Csv | Self::Tsv => "a table",
            Self::Jsonl => "JSON Lines",
            Self::Postgres => "PostgreSQL's text format",
            Self::PostgresCsv => "PostgreSQL's CSV format",
            Self::Etcd => "etcdctl's JSON",
        }
    }
}

impl From<Format> for InputFormat {
    fn from(format: Format) -> Self {
        match format {
            Format::Csv => Self::Csv,
            Format::Tsv => Self::Tsv,
            Format::Jsonl => Self::Jsonl,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Backslashes {
    /// Backslashes are text, as in C:\Users.
    Literal,
    /// \xNN is one byte and \\ is one backslash, as in an export.
    Escapes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Nulls {
    /// Skip the row.
    Skip,
    /// Write an empty value.
    Empty,
    /// Write the text `null`.
    Text,
}

fn parse_encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(name.as_bytes()).ok_or_else(|| {
        "unknown encoding; try windows-1252, windows-1251, macintosh, shift_jis, gbk, big5 or euc-kr".to_owned()
    })
}

pub(super) fn parse_delimiter(text: &str) -> Result<char, String> {
    match (text, text.parse()) {
        ("tab" | "\\t", _) => Ok('\t'),
        (_, Ok(delimiter)) if !matches!(delimiter, '"' | '\r' | '\n') => Ok(delimiter),
        _ => Err("expected `tab`, or one character other than a double quote or a line break".to_owned()),
    }
}
