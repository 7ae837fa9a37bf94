//! A versioned S3 bucket in memory, in place of the network, so that tests use the default timeouts in virtual time.
//!
//! A page of a listing has two entries. As in MinIO, a directory stays listed after its objects are deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::MutexGuard;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use tokio::time::sleep;

use super::*;

const PAGE_SIZE: usize = 2;
pub(super) const FOREVER: u64 = 1_000_000;

/// What happens to one try. Times are in seconds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// It has no effect, and gets this status and error code.
    Rejected(u16, &'static str),
    /// It takes effect, and the response starts after this time.
    Delayed(u64),
    /// It takes effect, and the connection fails after this time.
    Lost(u64),
    /// Each byte of the response's body takes this time.
    SlowBody(u64),
    /// The body pauses halfway for this time, and then the connection fails.
    CutBody(u64),
}

/// Chooses the fault for a request such as `GET /bucket/name`.
type Faults = Box<dyn FnMut(&str) -> Option<Fault> + Send>;

#[derive(Default)]
pub(super) struct Inner {
    /// `None` is a delete marker.
    pub(super) objects: BTreeMap<String, Option<Bytes>>,
    pub(super) ignores_ranges: bool,
    pub(super) tries: usize,
    faults: Option<Faults>,
}

#[derive(Clone, Default)]
pub(super) struct MemoryBucket(Arc<Mutex<Inner>>);

impl MemoryBucket {
    pub(super) fn new() -> (Self, Destination) {
        let variables = [
            ("AWS_ACCESS_KEY_ID", "dummy"),
            ("AWS_SECRET_ACCESS_KEY", "dummy"),
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
        ];
        let (bucket, variables) = (Self::default(), variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        (
            bucket.clone(),
            Destination::open_over(bucket, "s3://bucket", &S3Options::default(), variables.into()).unwrap(),
        )
    }

    pub(super) fn state(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap()
    }

    /// Also resets the count of tries.
    pub(super) fn inject(&self, faults: impl FnMut(&str) -> Option<Fault> + Send + 'static) {
        let mut state = self.state();
        state.faults = Some(Box::new(faults));
        state.tries = 0;
    }

    /// The next `count` tries get this fault.
    pub(super) fn inject_times(&self, count: usize, fault: Fault) {
        let mut faults = std::iter::repeat_n(fault, count);
        self.inject(move |_| faults.next());
    }
}

impl std::fmt::Debug for MemoryBucket {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("MemoryBucket")
    }
}

impl HttpConnector for MemoryBucket {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        for key in [ClientConfigKey::Timeout, ClientConfigKey::ReadTimeout] {
            assert_eq!(options.get_config_value(&key), None, "{key:?} would end a slow transfer on a real network");
        }
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for MemoryBucket {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let upload = request.body_mut().collect().await?.to_bytes();
        let fault = self.state().next_fault(&request);
        let Reply { status, mut headers, body } = match fault {
            Some(Fault::Rejected(status, code)) => Reply::error(status, code),
            _ => self.state().execute(&request, upload),
        };
        headers.push(("content-length", body.len().to_string()));
        let broken = || HttpError::new(HttpErrorKind::Unknown, std::io::Error::other("no route to host"));
        if let Some(Fault::Delayed(seconds) | Fault::Lost(seconds)) = fault {
            sleep(Duration::from_secs(seconds)).await;
        }
        let parts = match fault {
            Some(Fault::Lost(_)) => return Err(broken()),
            Some(Fault::SlowBody(seconds)) => (0..body.len()).map(|at| (seconds, Ok(body.slice(at..=at)))).collect(),
            Some(Fault::CutBody(seconds)) => vec![(0, Ok(body.slice(..body.len() / 2))), (seconds, Err(broken()))],
            _ => vec![(0, Ok(body))],
        };
        let frames = stream::iter(parts).then(|(seconds, part)| async move {
            sleep(Duration::from_secs(seconds)).await;
            part.map(Frame::data)
        });
        let mut response = HttpResponse::new(HttpResponseBody::new(StreamBody::new(frames)));
        *response.status_mut() = status.try_into().unwrap();
        for (name, value) in headers {
            response.headers_mut().insert(name, value.parse().unwrap());
        }
        Ok(response)
    }
}

struct Reply {
    status: u16,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
}

impl Reply {
    fn new(status: u16, body: impl Into<Bytes>) -> Self {
        let (body, mut digest) = (body.into(), crc64fast::Digest::new());
        digest.write(&body);
        Self { status, headers: vec![("etag", format!("\"{}\"", digest.sum64()))], body }
    }

    fn error(status: u16, code: &str) -> Self {
        Self::new(status, format!("<Error><Code>{code}</Code></Error>"))
    }

    fn starting_at(mut self, start: usize) -> Self {
        self.headers.push(("content-range", format!("bytes {start}-{}/{}", self.body.len() - 1, self.body.len())));
        Self { status: 206, body: self.body.slice(start..), ..self }
    }
}

impl Inner {
    fn next_fault(&mut self, request: &HttpRequest) -> Option<Fault> {
        self.tries += 1;
        self.faults.as_mut()?(&format!("{} {}", request.method(), request.uri().path_and_query().unwrap()))
    }

    fn execute(&mut self, request: &HttpRequest, upload: Bytes) -> Reply {
        let url = reqwest::Url::parse(&request.uri().to_string()).unwrap();
        let Some(key) = url.path().strip_prefix("/bucket/") else { return Reply::new(200, self.page(&url)) };
        let range = request.headers().get("range").filter(|_| !self.ignores_ranges);
        let start = range.map(|range| range.to_str().unwrap()["bytes=".len()..].trim_end_matches('-').parse().unwrap());
        match (request.method().as_str(), self.objects.get(key).cloned().flatten(), start) {
            ("GET", None, _) => Reply::error(404, "NoSuchKey"),
            ("GET", Some(object), None) => Reply::new(200, object),
            ("GET", Some(object), Some(start)) => Reply::new(200, object).starting_at(start),
            ("PUT", Some(_), _) if request.headers().contains_key("if-none-match") => {
                Reply::error(412, "PreconditionFailed")
            }
            (method, ..) => {
                self.objects.insert(key.to_owned(), (method == "PUT").then_some(upload));
                Reply::new(200, "")
            }
        }
    }

    /// A delete marker takes up an entry, so a page before the last can be empty.
    fn page(&self, url: &reqwest::Url) -> String {
        let query: BTreeMap<_, _> = url.query_pairs().collect();
        let [prefix, token, delimiter] = ["prefix", "continuation-token", "delimiter"]
            .map(|name| query.get(name).map_or("", |value| value.as_ref()));
        let mut entries = BTreeSet::new();
        for key in self.objects.keys().filter(|key| key.starts_with(prefix)) {
            let slash = key[prefix.len()..].find('/').filter(|_| delimiter == "/");
            entries.insert((slash.map_or(key.as_str(), |slash| &key[..=prefix.len() + slash]), slash.is_some()));
        }
        let entries: Vec<_> = entries.into_iter().filter(|(name, _)| *name > token).collect();
        let mut xml = format!("<IsTruncated>{}</IsTruncated>", entries.len() > PAGE_SIZE);
        if entries.len() > PAGE_SIZE {
            xml += &format!("<NextContinuationToken>{}</NextContinuationToken>", entries[PAGE_SIZE - 1].0);
        }
        for (name, is_directory) in entries.into_iter().take(PAGE_SIZE) {
            if is_directory {
                xml += &format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>");
            } else if let Some(object) = &self.objects[name] {
                let date = "<LastModified>2027-01-01T00:00:00Z</LastModified>";
                xml += &format!("<Contents><Key>{name}</Key><Size>{}</Size>{date}</Contents>", object.len());
            }
        }
        format!("<ListBucketResult>{xml}</ListBucketResult>")
    }
}
