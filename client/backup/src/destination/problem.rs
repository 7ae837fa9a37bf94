//! A destination's failures as one line each, with a cause and a remedy.
//!
//! Invariant: of a response, only the status, code, message and region are quoted, without secrets. The rest of an S3
//! error repeats the signed request.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::Duration;

use reqwest::StatusCode;
use serde::Deserialize;

use super::retry::Retry;

/// In characters.
const MAX_QUOTE: usize = 300;
const CHECK_ENDPOINT: &str = "check --s3-endpoint or AWS_ENDPOINT_URL, and any proxy";
const CHECK_ROLE: &str = "check this machine's role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct Problem {
    text: String,
    /// Whether the server has said that the object does not exist. The status 404 alone does not say so.
    pub(super) is_missing_object: bool,
    pub(super) retry: Retry,
}

impl Problem {
    fn new(cause: &str, evidence: &str, remedy: &str) -> Self {
        Self { text: format!("{cause} ({evidence}); {remedy}"), is_missing_object: false, retry: Retry::Never }
    }

    pub(super) fn stalled(limit: Duration) -> Self {
        let evidence = format!("nothing was received for {} s", limit.as_secs());
        let remedy = "check the S3 server and any proxy, and on a slow link lower --jobs";
        Self { retry: Retry::WithLongerTimeout, ..Self::new("the request has stalled", &evidence, remedy) }
    }

    pub(super) fn partial_listing(evidence: &str) -> Self {
        Self::new(
            "the S3 server's listing is incomplete",
            evidence,
            "the server and any proxy must support ListObjectsV2",
        )
    }

    /// What is wrong with a page of a listing. The library takes any page without a token for the last.
    pub(super) fn of_listing(body: &str) -> Option<Self> {
        let Ok(page) = quick_xml::de::from_str::<ListingPage>(body) else {
            return Some(Self { retry: Retry::Persistently, ..Self::partial_listing("its XML is cut off or invalid") });
        };
        let is_last = matches!(page.is_truncated.trim().to_ascii_lowercase().as_str(), "" | "false" | "0");
        (!is_last && page.next_continuation_token.is_empty())
            .then(|| Self::partial_listing("it is truncated, but has no continuation token"))
    }

    /// The library has rejected a response that looked like a success.
    pub(super) fn unusable(error: &(dyn Error + 'static), secrets: &Secrets) -> Self {
        Self::new("the S3 server's response is unusable", &secrets.quote(&innermost(error)), CHECK_ENDPOINT)
    }
}

/// The settings that no message may contain.
#[derive(Clone, Default)]
pub(super) struct Secrets(pub(super) Vec<String>);

impl Secrets {
    /// Foreign text as part of a line.
    fn quote(&self, text: &str) -> String {
        let text = self.0.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "[secret]"));
        let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
        line.trim_end_matches('.').chars().filter(|c| !c.is_control()).take(MAX_QUOTE).collect()
    }
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("[secret]")
    }
}

/// The `<Error>` element of a response.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorElement {
    code: String,
    message: String,
    region: Option<String>,
}

/// The elements of a listing that show whether it continues.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ListingPage {
    is_truncated: String,
    next_continuation_token: String,
}

/// The receiver of a request.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) address: String,
    /// Otherwise it provides credentials.
    pub(super) is_s3: bool,
    pub(super) secrets: Secrets,
}

impl Server {
    /// No complete response has arrived.
    pub(super) fn unreachable(&self, error: &(dyn Error + 'static)) -> Problem {
        let evidence = innermost(error);
        let remedy = if evidence.contains("certificate") {
            "check the endpoint's host name and certificate, and name a private CA in AWS_CA_BUNDLE"
        } else if evidence.contains("corrupt message") {
            "if the server has no TLS, start its endpoint with http://"
        } else if self.is_s3 {
            &format!("if the S3 server is running, {CHECK_ENDPOINT}")
        } else {
            CHECK_ROLE
        };
        let cause = format!("the connection to {} failed", self.address);
        Problem { retry: Retry::Persistently, ..Problem::new(&cause, &self.secrets.quote(&evidence), remedy) }
    }

    /// The response is an error, or not from S3. `region` is the bucket's, if a header names it.
    pub(super) fn rejected(&self, status: StatusCode, region: Option<&str>, body: &str) -> Problem {
        let element = body.rfind("<Error").and_then(|start| quick_xml::de::from_str(&body[start..]).ok());
        let ErrorElement { code, message, region: expected } = element.unwrap_or_default();
        let evidence = match (code.as_str(), message.as_str()) {
            ("", _) => format!("HTTP {} from {}", status.as_u16(), self.address),
            (code, "") => self.secrets.quote(code),
            (code, message) => self.secrets.quote(&format!("{code}: {message}")),
        };
        let region = expected.as_deref().or(region).filter(|region| !region.is_empty());
        let set_region = format!("set AWS_REGION to {}", self.secrets.quote(region.unwrap_or("the bucket's region")));
        // Servers report some causes under general codes.
        let said = format!("{code} {message}").to_ascii_lowercase();
        let says = |phrases: &[&str]| phrases.iter().any(|phrase| said.contains(phrase));
        // S3 reports a failure under the status 200 if it has already sent that. A bulk deletion always does.
        let has_failed_late = status.is_success() && !code.is_empty() && !body.contains("<DeleteResult");
        let retry = Retry::of(if has_failed_late { 500 } else { status.as_u16() }, &code);
        let (cause, remedy) = match (code.as_str(), status.as_u16()) {
            _ if !self.is_s3 => ("no credentials were obtained", CHECK_ROLE),
            ("InvalidAccessKeyId", _) => {
                ("the S3 server does not know the access key", "check AWS_ACCESS_KEY_ID and the endpoint")
            }
            ("SignatureDoesNotMatch", _) => (
                "the S3 server rejects the signature",
                "check AWS_SECRET_ACCESS_KEY, and that no proxy changes the request",
            ),
            ("ExpiredToken" | "InvalidToken" | "InvalidTokenId" | "TokenRefreshRequired", _) => {
                ("the session token is invalid or has expired", "renew the credentials and AWS_SESSION_TOKEN")
            }
            ("NoSuchBucket" | "InvalidBucketName", _) => {
                ("the bucket does not exist", "create it, or check its name and the endpoint")
            }
            ("RequestTimeTooSkewed", _) => {
                ("this machine's clock differs from the S3 server's", "synchronise both clocks")
            }
            ("PermanentRedirect" | "InvalidRegion" | "IllegalLocationConstraintException", _) | (_, 301) => {
                ("the bucket is in another region", set_region.as_str())
            }
            ("AuthorizationHeaderMalformed", _) if says(&["region"]) => {
                ("the bucket is in another region", set_region.as_str())
            }
            ("InvalidObjectState", _) => ("the object is archived", "restore it from its storage class first"),
            _ if says(&["object lock", "objectlocked", "worm protected"]) => (
                "the bucket's Object Lock forbids this",
                "keep backups for longer than the bucket's retention period, and check for a legal hold",
            ),
            _ if status.as_u16() == 507 || says(&["quotaexceeded", "quota exceeded", "cap exceeded"]) => {
                ("the bucket is full", "free some space, or raise its quota")
            }
            ("SlowDown", _) | (_, 429) => ("the S3 server is overloaded", "if this persists, lower --jobs"),
            (_, 500..) => ("the S3 server is unavailable", "if this persists, check the server and any proxy"),
            ("RequestTimeout", _) | (_, 408) => {
                ("the request arrived too slowly", "if this persists, check the network, or lower --jobs")
            }
            ("ConditionalRequestConflict" | "OperationAborted", _) => {
                ("another request is changing the object", "run one backup at a time for each destination")
            }
            _ if retry == Retry::Persistently => {
                ("the S3 server reports a temporary failure", "if this persists, check the server and any proxy")
            }
            (_, 413) => ("the file is too large for the server or a proxy", "raise its limit on a request's size"),
            ("", _) if !body.is_empty() || !matches!(status.as_u16(), 401 | 403) => {
                ("the response is not from an S3 server", CHECK_ENDPOINT)
            }
            ("AccessDenied", _) | (_, 401 | 403) => (
                "the S3 server denies access",
                "the credentials need s3:ListBucket and s3:GetObject, and for a backup also s3:PutObject and \
                 s3:DeleteObject",
            ),
            _ => ("the S3 server rejects the request", "check the endpoint, and see the server's log"),
        };
        Problem { is_missing_object: code == "NoSuchKey", retry, ..Problem::new(cause, &evidence, remedy) }
    }
}

/// Describes the failure of a local directory.
pub(super) fn of_directory(error: &(dyn Error + 'static)) -> String {
    let remedy = match causes(error).find_map(|cause| cause.downcast_ref::<io::Error>()).map(io::Error::kind) {
        Some(ErrorKind::PermissionDenied) => {
            &format!("give user {} access to it and its directories", rustix::process::geteuid().as_raw())
        }
        Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => "free some space, or use another destination",
        Some(ErrorKind::ReadOnlyFilesystem) => "mount it for writing, or use another destination",
        Some(ErrorKind::NotADirectory | ErrorKind::IsADirectory) => "move away what is not part of a backup",
        _ => "check the directory and its disk",
    };
    format!("{}; {remedy}", innermost(error))
}

pub(super) fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

/// The root cause, such as "Connection refused". The others only name the library's layers.
pub(super) fn innermost(error: &(dyn Error + 'static)) -> String {
    let text = causes(error).last().unwrap_or(error).to_string();
    text.split(" (os error ").next().unwrap_or_default().to_owned()
}
