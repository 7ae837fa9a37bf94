//! The answering side: handshakes behind the port, and the check of each call.
//!
//! Handshakes run beside each other and beside the taking of new connections, so nobody waits for one that is slow. One that is not done in
//! a few seconds is given up, and so is a caller that says nothing afterwards. Meanwhile each holds a place of the port like any connection.
//! Untrusted clients can begin more of them than there is memory for; so when there are too many, the oldest goes. Who is honest needs moments only.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{BoxFuture, Either};
use futures_util::{Stream, StreamExt};
use listener::{Connection, Http2, Listener};
use slog::info;
use tokio::io::AsyncBufReadExt;
use tokio::sync::oneshot;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::service::Routes;
use tonic::transport::server::{Connected, TcpConnectInfo, TlsConnectInfo};
use tower::util::BoxCloneService;

use crate::Security;
use crate::certificates::Certificates;
use crate::limited::{self, Guard};
use crate::roles::{self, Role};

/// From the connection to the caller's first words.
const PATIENCE: Duration = Duration::from_secs(10);

/// Handshakes that run at a time. Each takes some tens of kilobytes.
const HANDSHAKES: usize = 1024;

impl Security {
    /// Serves gRPC on a port until `stop`: with certificates as TLS, and each caller gets what its role allows. If there are `pages`, they answer all
    /// requests that are no calls. A certificate that is limited to keyspaces gets nothing; see [`Self::serve_guarded`].
    pub async fn serve<S>(
        &self,
        http2: Http2,
        calls: S,
        pages: Option<Routes>,
        listener: Listener,
        stop: impl Future<Output = ()> + Send,
    ) where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send + 'static,
    {
        self.serve_guarded(http2, calls, None, pages, listener, stop).await;
    }

    /// Like [`serve`](Self::serve), and `guard` decides the calls of certificates that are limited to keyspaces.
    pub async fn serve_guarded<S>(
        &self,
        http2: Http2,
        calls: S,
        guard: Option<Arc<dyn Guard>>,
        pages: Option<Routes>,
        listener: Listener,
        stop: impl Future<Output = ()> + Send,
    ) where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send + 'static,
    {
        let service = Port { calls: BoxCloneService::new(calls), guard, pages, has_roles: self.is_on() };
        let serving = self.serve_port(http2, service, listener, Box::pin(stop));
        match &self.0 {
            None => serving.await,
            Some(certificates) => tokio::select! {
                () = serving => {}
                never = certificates.remind() => match never {},
            },
        }
    }

    /// Serves a port with nothing but pages until `stop`.
    pub async fn serve_pages(
        &self,
        http2: Http2,
        pages: Routes,
        listener: Listener,
        stop: impl Future<Output = ()> + Send,
    ) {
        let calls = BoxCloneService::new(Routes::default());
        let service = Port { calls, guard: None, pages: Some(pages), has_roles: self.is_on() };
        self.serve_port(http2, service, listener, Box::pin(stop)).await;
    }

    /// No type of its callers is in this one, so that HTTP is compiled here once, and not with each of them.
    fn serve_port<'a>(
        &'a self,
        http2: Http2,
        service: Port,
        listener: Listener,
        stop: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            match self.0.clone() {
                None => listener::serve(listener.incoming(), service, http2, stop).await,
                Some(certificates) => {
                    listener::serve(handshakes(listener, certificates), service, http2, stop).await;
                }
            }
        })
    }
}

fn handshakes(listener: Listener, certificates: Arc<Certificates>) -> impl Stream<Item = TlsStream<Connection>> {
    let mut running = Running::default();
    let handshake = move |connection: Connection| {
        let (certificates, hurried) = (certificates.clone(), running.add());
        async move {
            let from = connection.connect_info().remote_addr().map(|from| from.to_string());
            let acceptor = TlsAcceptor::from(certificates.current().server.clone());
            let greeting = async {
                let mut connection = acceptor.accept(connection).await?;
                connection.fill_buf().await?;
                Ok::<_, io::Error>(connection)
            };
            let too_late = |why| Err(io::Error::new(io::ErrorKind::TimedOut, why));
            let greeted = tokio::select! {
                biased;
                greeted = greeting => greeted,
                Ok(()) = hurried => too_late("too many TLS handshakes are in progress"),
                () = tokio::time::sleep(PATIENCE) => too_late("the TLS handshake timed out"),
            };
            greeted
                .inspect_err(
                    |error| info!(certificates.log, "rejected a connection"; "from" => from, "reason" => %error),
                )
                .ok()
        }
    };
    // The places of the port limit how many there are at a time.
    listener.incoming().map(handshake).buffer_unordered(usize::MAX).filter_map(std::future::ready)
}

/// The handshakes that run, the oldest first. Sending asks one to go.
#[derive(Default)]
struct Running(VecDeque<oneshot::Sender<()>>);

impl Running {
    /// One more. What is returned says when it has to go, and is dropped at its end.
    fn add(&mut self) -> oneshot::Receiver<()> {
        if self.0.len() >= HANDSHAKES {
            self.0.retain(|handshake| !handshake.is_closed());
        }
        if self.0.len() >= HANDSHAKES
            && let Some(oldest) = self.0.pop_front()
        {
            // If it has come to its end just now, all the better.
            let _done = oldest.send(());
        }
        let (hurry, hurried) = oneshot::channel();
        self.0.push_back(hurry);
        hurried
    }
}

/// What a port answers.
#[derive(Clone)]
struct Port {
    calls: BoxCloneService<http::Request<Body>, http::Response<Body>, Infallible>,
    guard: Option<Arc<dyn Guard>>,
    pages: Option<Routes>,
    /// Callers get what their certificates allow.
    has_roles: bool,
}

impl Port {
    /// Serves a caller whose certificate is limited to `keyspaces`.
    fn call_limited(&self, keyspaces: Vec<String>, request: http::Request<Body>) -> BoxFuture<'static, Answer> {
        let path = request.uri().path();
        let rejection = if !is_call(&request) {
            let text = format!("{}\n", limited::denied(&keyspaces, path).message());
            let mut forbidden = http::Response::new(Body::new(text));
            *forbidden.status_mut() = http::StatusCode::FORBIDDEN;
            forbidden
        } else {
            match roles::needed_for(path) {
                Some(Role::Client) => {
                    return Box::pin(limited::call(self.calls.clone(), self.guard.clone(), keyspaces, request));
                }
                Some(_) => limited::denied(&keyspaces, path).into_http(),
                None => unknown(path).into_http(),
            }
        };
        Box::pin(ready(Ok(rejection)))
    }
}

impl Service<http::Request<Body>> for Port {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future =
        Either<BoxFuture<'static, Answer>, Either<<Routes as Service<http::Request<Body>>>::Future, Ready<Answer>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.calls.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if self.has_roles
            && let Some(keyspaces) = limit_of(&request)
        {
            return Either::Left(self.call_limited(keyspaces, request));
        }
        if let Some(pages) = self.pages.as_mut().filter(|_| !is_call(&request)) {
            return Either::Right(Either::Left(pages.call(request)));
        }
        match if self.has_roles { check(&request) } else { Ok(()) } {
            Ok(()) => Either::Left(self.calls.call(request)),
            Err(refusal) => Either::Right(Either::Right(ready(Ok(refusal.into_http())))),
        }
    }
}

type Answer = Result<http::Response<Body>, Infallible>;

/// Is it a call of gRPC? The services would take others for one, too. Web sites can have a browser send requests to any address that it reaches, but none
/// that look like this: not in HTTP/2 without certificates, and not with this type unless the port agrees.
fn is_call(request: &http::Request<Body>) -> bool {
    let content = request.headers().get(http::header::CONTENT_TYPE);
    let is_grpc = content.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    is_grpc && request.version() == http::Version::HTTP_2
}

/// The keyspaces that the caller's certificate is limited to, if it is limited.
fn limit_of(request: &http::Request<Body>) -> Option<Vec<String>> {
    let chain = request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>().and_then(TlsConnectInfo::peer_certs);
    chain.as_ref().and_then(|chain| chain.first()).map_or(Some(Vec::new()), limited::keyspaces_of)
}

fn unknown(path: &str) -> Status {
    Status::unimplemented(format!("{path} is not supported by this server"))
}

fn check(request: &http::Request<Body>) -> Result<(), Status> {
    let path = request.uri().path();
    let role = match roles::needed_for(path) {
        // Every caller on such a port is one.
        Some(Role::Client) => return Ok(()),
        Some(role) => role,
        None => return Err(unknown(path)),
    };
    let caller = request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>().and_then(TlsConnectInfo::peer_certs);
    if caller.is_some_and(|chain| chain.first().is_some_and(|certificate| role.is_given_by(certificate))) {
        return Ok(());
    }
    let name = role.name();
    Err(Status::permission_denied(format!(
        "{path} requires a certificate with the DNS name {name}, which the caller's certificate lacks"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_browsers_cannot_send_for_others_is_a_call() {
        let is = |version, kind: &str| {
            let request = http::Request::post("/pdpb.PD/AllocID").version(version).header("content-type", kind);
            is_call(&request.body(Body::empty()).unwrap())
        };
        assert!(is(http::Version::HTTP_2, "application/grpc") && is(http::Version::HTTP_2, "application/grpc+proto"));
        assert!(!is(http::Version::HTTP_2, "text/plain") && !is(http::Version::HTTP_11, "application/grpc"));
        assert!(!is_call(&http::Request::get("/").version(http::Version::HTTP_2).body(Body::empty()).unwrap()));
    }

    #[test]
    fn when_there_are_too_many_handshakes_the_oldest_that_still_runs_goes() {
        let mut running = Running::default();
        let mut handshakes: VecDeque<_> = (0..HANDSHAKES).map(|_| running.add()).collect();
        drop(handshakes.pop_front());
        handshakes.push_back(running.add());
        assert!(handshakes.iter_mut().all(|hurried| hurried.try_recv().is_err()), "one was done already");
        handshakes.push_back(running.add());
        let gone: Vec<bool> = handshakes.iter_mut().map(|hurried| hurried.try_recv().is_ok()).collect();
        assert!(gone[0] && gone[1..].iter().all(|gone| !gone));
    }
}
