//! Certificates that are limited to keyspaces.
//!
//! Such a certificate has the URI `tinykv:keyspace:NAME` among its subject alternative names, once for each keyspace. Its
//! holder has no role and sees no page. It may make a call only if the server's [`Guard`] admits the method, and the
//! guard's checks then see every message of the call. Handlers need not know of the limit, and a new method is closed
//! until a guard lists it.
//!
//! Invariants: a service never receives the last byte of a request message that fails its check, and a caller receives
//! no byte of a response message that fails its check. The first failure ends the call, also a stream.

mod body;

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tower::ServiceExt;
use webpki::EndEntityCert;

use self::body::{CheckedRequests, CheckedResponses};

/// The beginning of the URI that names a keyspace in a certificate.
pub const URI_PREFIX: &str = "tinykv:keyspace:";
const URI_SCHEME: &str = "tinykv:";

/// The names of the keyspaces that a certificate is limited to; `None` if it is not limited. Any other URI with the
/// scheme `tinykv` limits it too, so that a typing error grants nothing.
pub fn keyspaces_of(certificate: &CertificateDer<'_>) -> Option<Vec<String>> {
    let Ok(parsed) = EndEntityCert::try_from(certificate) else { return Some(Vec::new()) };
    let has_scheme = |uri: &&str| uri.get(..URI_SCHEME.len()).is_some_and(|s| s.eq_ignore_ascii_case(URI_SCHEME));
    let mut uris = parsed.valid_uri_names().filter(has_scheme).peekable();
    uris.peek()?;
    Some(uris.filter_map(|uri| uri.strip_prefix(URI_PREFIX)).map(str::to_owned).collect())
}

/// The error for something that a certificate with these keyspaces does not allow.
pub fn denied(keyspaces: &[String], what: &str) -> Status {
    Status::permission_denied(format!(
        "{what} is not allowed: the caller's certificate is limited to the keyspaces {keyspaces:?}; connect to one of \
         them with API V2, or use another certificate"
    ))
}

/// Decides what the holder of a limited certificate may do on one server.
pub trait Guard: Send + Sync + 'static {
    /// The checks for a call of `path` (`/service/method`) with a certificate for `keyspaces`.
    ///
    /// # Errors
    /// The call is not allowed, or that cannot be decided now.
    fn admit(&self, keyspaces: Vec<String>, path: &str) -> Admission<'_>;
}

/// The future of [`Guard::admit`].
pub type Admission<'a> = BoxFuture<'a, Result<Checks, Status>>;

type Check = Box<dyn FnMut(Bytes) -> Result<(), Status> + Send>;

/// What the encoded messages of one call must pass.
pub struct Checks {
    request: Option<Check>,
    response: Option<Check>,
}

impl Checks {
    /// For a method that reveals and changes nothing of any keyspace.
    pub fn none() -> Self {
        Self { request: None, response: None }
    }

    /// Checks each request message.
    pub fn requests(check: impl FnMut(Bytes) -> Result<(), Status> + Send + 'static) -> Self {
        Self { request: Some(Box::new(check)), response: None }
    }

    /// Checks each response message.
    pub fn responses(check: impl FnMut(Bytes) -> Result<(), Status> + Send + 'static) -> Self {
        Self { request: None, response: Some(Box::new(check)) }
    }
}

/// Serves one call of a limited caller. Without a guard, nothing is allowed.
pub(crate) async fn call<S>(
    service: S,
    guard: Option<Arc<dyn Guard>>,
    keyspaces: Vec<String>,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
{
    let path = request.uri().path().to_owned();
    let admitted = match &guard {
        Some(guard) => guard.admit(keyspaces, &path).await,
        None => Err(denied(&keyspaces, &path)),
    };
    let checks = match admitted {
        Ok(checks) => checks,
        Err(denial) => return Ok(denial.into_http()),
    };
    // Services and forwarding stores report a failed request body in their own ways, so the denial takes this path.
    let (deny, mut denial) = oneshot::channel();
    let request = match checks.request {
        Some(check) => request.map(|body| Body::new(CheckedRequests::new(body, check, deny))),
        None => request,
    };
    let response = service.oneshot(request).await?;
    let denial = match denial.try_recv() {
        Ok(denial) => return Ok(denial.into_http()),
        Err(oneshot::error::TryRecvError::Empty) => Some(denial),
        Err(oneshot::error::TryRecvError::Closed) => None,
    };
    Ok(response.map(|body| match http_body::Body::is_end_stream(&body) {
        true => body,
        false => Body::new(CheckedResponses::new(body, checks.response, denial)),
    }))
}
