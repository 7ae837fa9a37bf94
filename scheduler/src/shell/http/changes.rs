//! Who may send an HTTP request that changes the cluster: any request whose method is not GET or HEAD.
//!
//! Under TLS only an operator may. A web page never may, although it can make a browser send a POST to any address that
//! the browser reaches: browsers add an `Origin` header to such requests, and other clients do not.

use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use security::roles::Role;
use storage::Engine;
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};

use super::Shared;

pub(super) async fn guard<E: Engine>(State(site): Shared<E>, request: Request, next: Next) -> Response {
    match check(&request, site.security.is_on()) {
        Ok(()) => next.run(request).await,
        Err(reason) => (StatusCode::FORBIDDEN, format!("{reason}\n")).into_response(),
    }
}

fn check(request: &Request, has_tls: bool) -> Result<(), String> {
    if matches!(*request.method(), Method::GET | Method::HEAD) {
        return Ok(());
    }
    if request.headers().contains_key(header::ORIGIN) {
        return Err("a request with an Origin header cannot change the cluster; use tinykv-ctl or curl".to_owned());
    }
    let chain = request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>().and_then(TlsConnectInfo::peer_certs);
    let is_operator = chain.is_some_and(|chain| chain.first().is_some_and(|own| Role::Operator.is_given_by(own)));
    match has_tls && !is_operator {
        true => Err(format!("this request requires a certificate with the DNS name {}", Role::Operator.name())),
        false => Ok(()),
    }
}
