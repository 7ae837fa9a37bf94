//! Parses the location of a destination.
//!
//! Invariant: a mistyped URL is never taken for a directory. With S3 flags, neither is `bucket/prefix`, unless
//! `bucket` is an existing directory.

use std::path::{Path, PathBuf};

use super::S3Options;
use crate::error::{Error, Result};

const FORMS: &str = "give a directory, file:///path or s3://bucket/prefix";

pub(super) enum Location<'a> {
    Directory(PathBuf),
    /// `bucket/prefix`.
    S3(&'a str),
}

impl<'a> Location<'a> {
    pub(super) fn parse(text: &'a str, s3: &S3Options) -> Result<Self> {
        let url = text.split_once("://").map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest));
        let directory = match url.as_ref().map(|(scheme, rest)| (scheme.as_str(), *rest)) {
            Some(("s3", rest)) => return Ok(Self::S3(rest)),
            Some(("file", _)) => file_path(text)?,
            Some((other, _)) => {
                return Err(Error::Refused(format!(
                    "{other}:// is not supported: {FORMS}. The address of an S3 server goes into --s3-endpoint"
                )));
            }
            None if resembles_url(text) => {
                return Err(Error::Refused(format!(
                    "the destination looks like a mistyped URL: {FORMS}. For a directory with this name, start with ./"
                )));
            }
            None => text.into(),
        };
        if s3.is_set() && is_bare(text) && !text.split('/').next().is_some_and(|first| Path::new(first).is_dir()) {
            return Err(Error::Refused(format!(
                "{text:?} is a directory, so the --s3 flags would have no effect; write s3://{text} for S3, or else \
                 ./{text}"
            )));
        }
        Ok(Self::Directory(directory))
    }
}

/// The settings which suggest that a directory with a name like `bucket/prefix` was meant to be in S3.
pub(super) fn signs_of_bucket(text: &str, s3: &S3Options, variables: &[(String, String)]) -> Option<&'static str> {
    let is_for_s3 = |name: &str| name == "AWS_ACCESS_KEY_ID" || name.starts_with("AWS_ENDPOINT");
    let has_variables = variables.iter().any(|(name, value)| is_for_s3(name) && !value.is_empty());
    has_variables.then_some("AWS variables").or(s3.is_set().then_some("--s3 flags")).filter(|_| is_bare(text))
}

fn is_bare(text: &str) -> bool {
    !text.starts_with(['/', '.']) && !text.contains("://")
}

fn file_path(url: &str) -> Result<PathBuf> {
    let url = reqwest::Url::parse(url).ok().filter(|url| url.query().is_none() && url.fragment().is_none());
    url.and_then(|url| url.to_file_path().ok())
        .ok_or_else(|| Error::Refused("invalid file URL: write file:///absolute/path, or just the path".to_owned()))
}

/// As in `s3:/bucket`, `s3:bucket`, `s3//bucket`, or scp's `host:/path`. A name with a time of day in it is none.
fn resembles_url(text: &str) -> bool {
    let text = text.trim_start().to_ascii_lowercase();
    let first = text.split('/').next().unwrap_or_default();
    first.ends_with(':') || ["s3:", "s3//", "s3;/", "file:", "arn:"].iter().any(|start| text.starts_with(start))
}
