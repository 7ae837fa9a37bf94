//! The HTTP client below `object_store`, which sees every try of a request and records its progress or failure.
//!
//! Invariant: a web page with the status 200 is a failure, and never an empty listing, a file or a completed write.

use async_trait::async_trait;
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use reqwest::Method;

use super::problem::{Problem, Secrets, Server};
use super::{outage, retry};

#[derive(Debug)]
pub(super) struct Connector<N> {
    pub(super) network: N,
    pub(super) secrets: Secrets,
}

impl<N: HttpConnector> HttpConnector for Connector<N> {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self.network.connect(options)?;
        Ok(HttpClient::new(Transport { client, secrets: self.secrets.clone() }))
    }
}

#[derive(Debug)]
struct Transport {
    client: HttpClient,
    secrets: Secrets,
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let address = request.uri().authority().and_then(|authority| authority.as_str().rsplit('@').next());
        let server = Server {
            address: address.unwrap_or_default().to_owned(),
            is_s3: request.headers().contains_key("x-amz-content-sha256"),
            secrets: self.secrets.clone(),
        };
        match self.exchange(&server, request).await {
            Ok((response, problem)) => {
                outage::record(problem.clone());
                match problem.filter(|_| response.status().is_success()) {
                    Some(problem) => Err(HttpError::new(HttpErrorKind::Decode, problem)),
                    None => Ok(response),
                }
            }
            Err(error) => {
                outage::record(Some(server.unreachable(&error)));
                Err(error)
            }
        }
    }
}

impl Transport {
    async fn exchange(
        &self,
        server: &Server,
        request: HttpRequest,
    ) -> Result<(HttpResponse, Option<Problem>), HttpError> {
        let is_listing = request.uri().query().is_some_and(|query| query.contains("list-type="));
        let is_download = request.method() == Method::GET && !is_listing;
        let (head, body) = self.client.execute(request).await?.into_parts();
        retry::record_progress();
        let body = watched(body, server.clone());
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        let is_html = header("content-type").is_some_and(|kind| kind.starts_with("text/html"));
        if head.status.is_success() && is_download && !is_html {
            // The caller keeps what arrives, so that it can resume a broken download.
            return Ok((HttpResponse::from_parts(head, body), None));
        }
        let body = body.bytes().await?;
        let text = String::from_utf8_lossy(&body);
        let is_expected = if is_listing {
            text.contains("<ListBucket") || text.contains("<ListObjects") || text.contains("IsTruncated>")
        } else {
            // No file of a backup starts like markup. A bulk deletion reports each key's error under the status 200.
            !(text.trim_start().starts_with('<') && (is_html || text.contains("<Error>")))
        };
        let problem = if !(head.status.is_success() && is_expected) {
            Some(server.rejected(head.status, header("x-amz-bucket-region"), &text))
        } else if is_listing {
            Problem::of_listing(&text)
        } else {
            None
        };
        Ok((HttpResponse::from_parts(head, body.into()), problem))
    }
}

/// The same body, which records its progress and its failure.
fn watched(body: HttpResponseBody, server: Server) -> HttpResponseBody {
    let body = body.map_frame(|frame| {
        retry::record_progress();
        frame
    });
    HttpResponseBody::new(body.map_err(move |error| {
        outage::record(Some(server.unreachable(&error)));
        error
    }))
}
