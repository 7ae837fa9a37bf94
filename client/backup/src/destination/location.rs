//! Parses the location of a destination.
//!
//! Invariant: a location that looks like a mistyped URL, or comes with S3 settings, is never taken for a directory.

use std::path::PathBuf;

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
        if s3.endpoint.is_some() || s3.instance_credentials {
            return Err(Error::Refused(format!(
                "{text:?} is a directory, so the --s3 flags would have no effect; write s3://bucket/prefix, or omit them"
            )));
        }
        Ok(Self::Directory(directory))
    }
}

/// Whether a directory is named like `bucket/prefix`, in an environment that is set up for S3.
pub(super) fn resembles_bucket(text: &str, variables: &[(String, String)]) -> bool {
    let is_for_s3 = |name: &str| name == "AWS_ACCESS_KEY_ID" || name.starts_with("AWS_ENDPOINT");
    let is_bare = !text.starts_with(['/', '.']) && !text.contains("://");
    is_bare && variables.iter().any(|(name, value)| is_for_s3(name) && !value.is_empty())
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
