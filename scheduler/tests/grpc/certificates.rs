//! Who may ask the scheduler for what.

use std::path::Path;
use std::time::Duration;

use client::{Endpoints, Error, SchedulerClient};
use proto::operatorpb::{AddOperatorRequest, OperatorKind};
use security::{Security, Settings, make};
use storage::MemEngine;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::codegen::{Service, http};

use crate::common::{HandClock, TestScheduler, first_regions, logger, store};
use crate::disk_failures::wait_until;

/// The certificate `name` of the folder.
fn security(folder: &Path, name: &str) -> Security {
    let settings = Settings {
        ca_path: folder.join("ca.pem"),
        cert_path: folder.join(format!("{name}.pem")),
        key_path: folder.join(format!("{name}-key.pem")),
        open_network: false,
    };
    Security::open(&settings, &logger()).unwrap()
}

async fn start(folder: &Path) -> TestScheduler {
    let security = security(folder, "scheduler");
    TestScheduler::start_secured(MemEngine::new(), HandClock::at(1_000_000), "127.0.0.1:0", security).await
}

async fn connect(scheduler: &TestScheduler, security: Security) -> Result<SchedulerClient, Error> {
    SchedulerClient::connect(Endpoints::new(vec![scheduler.address.clone()], security), logger()).await
}

fn assert_forbidden<T>(result: Result<T, Error>, role: &str) {
    match result.err().expect("must be refused") {
        Error::Status { code: Code::PermissionDenied, message, .. } => assert!(message.contains(role), "{message}"),
        other => panic!("{other}"),
    }
}

#[tokio::test]
async fn certificates_decide_who_may_ask_for_what() {
    let folder = tempfile::tempdir().unwrap();
    make::make(folder.path(), &[], 1).unwrap();
    let scheduler = start(folder.path()).await;
    let named = async |name| connect(&scheduler, security(folder.path(), name)).await.unwrap();
    let (store_, operator, client) = (named("store").await, named("operator").await, named("client").await);
    let order = || AddOperatorRequest {
        region_id: 1,
        store_id: 2,
        kind: OperatorKind::TransferLeader as i32,
        ..Default::default()
    };

    for unauthorized in [&client, &operator] {
        assert_forbidden(unauthorized.alloc_id().await, "tinykv-store");
        assert_forbidden(unauthorized.put_store(store(1)).await, "tinykv-store");
        assert_forbidden(unauthorized.bootstrap(store(1), first_regions()).await, "tinykv-store");
        assert_forbidden(unauthorized.report_load(Default::default()).await, "tinykv-store");
        assert_forbidden(unauthorized.store_heartbeat(Default::default()).await, "tinykv-store");
    }
    assert!(!client.is_bootstrapped().await.unwrap(), "nothing of it was done");
    for id in 1..=3 {
        store_.put_store(store(id)).await.unwrap();
    }
    store_.bootstrap(store(1), first_regions()).await.unwrap();

    for unauthorized in [&client, &store_] {
        assert_forbidden(unauthorized.add_operator(order()).await, "tinykv-operator");
    }
    operator.add_operator(order()).await.unwrap();
    for anybody in [&client, &store_, &operator] {
        assert_eq!(anybody.get_all_stores().await.unwrap().len(), 3);
        anybody.tso(1).await.unwrap();
    }
}

#[tokio::test]
async fn who_has_no_certificate_of_the_authority_is_not_heard() {
    let (folder, foreign) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    make::make(folder.path(), &[], 1).unwrap();
    make::make(foreign.path(), &[], 1).unwrap();
    let scheduler = start(folder.path()).await;
    assert!(connect(&scheduler, Security::default()).await.is_err(), "without TLS");
    assert!(connect(&scheduler, security(foreign.path(), "store")).await.is_err(), "it does not trust the scheduler");

    // It trusts the scheduler, but the scheduler does not trust it.
    std::fs::copy(folder.path().join("ca.pem"), foreign.path().join("ca.pem")).unwrap();
    assert!(connect(&scheduler, security(foreign.path(), "store")).await.is_err());
    let authority = tonic::transport::Certificate::from_pem(std::fs::read(folder.path().join("ca.pem")).unwrap());
    let nameless = tonic::transport::Endpoint::from_shared(format!("https://{}", scheduler.address)).unwrap();
    let nameless = nameless.tls_config(tonic::transport::ClientTlsConfig::new().ca_certificate(authority)).unwrap();
    let request = proto::pdpb::GetMembersRequest::default();
    let refused = match proto::client::connect(nameless).await {
        Ok(channel) => proto::pdpb::pd_client::PdClient::new(channel).get_members(request).await.is_err(),
        Err(_) => true,
    };
    assert!(refused, "it shows no certificate");
    connect(&scheduler, security(folder.path(), "store")).await.unwrap();
}

#[tokio::test]
async fn a_handshake_that_stands_still_holds_nobody_up_and_ends() {
    let folder = tempfile::tempdir().unwrap();
    make::make(folder.path(), &[], 1).unwrap();
    let scheduler = start(folder.path()).await;
    // The head of a TLS record of 512 bytes, and the first few of them.
    let mut stalled = TcpStream::connect(&scheduler.address).await.unwrap();
    stalled.write_all(&[&[0x16, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3][..], &[7; 32]].concat()).await.unwrap();
    let client = connect(&scheduler, security(folder.path(), "store")).await.unwrap();
    client.alloc_id().await.unwrap();

    // From here on the clock jumps when nothing else is to be done.
    tokio::time::pause();
    let ended = tokio::time::timeout(Duration::from_secs(60), stalled.read(&mut [0; 1])).await;
    assert_eq!(ended.expect("the scheduler gives it up").unwrap(), 0);
}

#[tokio::test]
async fn new_certificates_are_used_without_a_restart() {
    let (folder, next) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    make::make(folder.path(), &[], 1).unwrap();
    make::make(next.path(), &[], 1).unwrap();
    let scheduler = start(folder.path()).await;
    let old = connect(&scheduler, security(folder.path(), "store")).await.unwrap();
    assert!(connect(&scheduler, security(next.path(), "store")).await.is_err());
    for file in ["ca.pem", "scheduler-key.pem", "scheduler.pem"] {
        std::fs::copy(next.path().join(file), folder.path().join(file)).unwrap();
    }
    let new = connect(&scheduler, security(next.path(), "store")).await.unwrap();
    new.alloc_id().await.unwrap();
    old.alloc_id().await.expect("connections that are open stay");
}

/// The leader sees the follower's certificate, and these pages show the keys of all keyspaces.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_forwards_the_dashboard_for_a_client_but_not_for_a_limited_one() {
    let folder = tempfile::tempdir().unwrap();
    make::make(folder.path(), &[], 1).unwrap();
    make::make_for_keyspaces(folder.path(), &["shop"], 1).unwrap();
    let leader = start(folder.path()).await;
    let (own, join) = (security(folder.path(), "scheduler"), vec![leader.address.clone()]);
    let follower = TestScheduler::start_with(MemEngine::new(), leader.clock.clone(), "127.0.0.1:0", own, join).await;
    let get = async |certificate: &str, path: &str| {
        let endpoint = security(folder.path(), certificate).endpoint(&follower.address).unwrap();
        let mut channel = proto::client::connect(endpoint).await.unwrap();
        std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
        channel.call(http::Request::get(path).body(tonic::body::Body::empty()).unwrap()).await.unwrap()
    };
    let status = async |certificate: &str, path: &str| get(certificate, path).await.status();
    wait_until(async || status("client", "/load?forward").await == 200).await;
    let redirect = get("client", "/load?from=1").await;
    assert_eq!(redirect.status(), 307);
    assert_eq!(redirect.headers()["location"], format!("https://{}/load?from=1", leader.address));
    for path in ["/load?forward", "/status?forward", "/why/region/1?forward"] {
        assert_eq!(status("keyspace-shop", path).await, 403, "{path}");
    }
}
