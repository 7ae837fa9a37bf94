//! The attacks. Each begins something that the store has to keep, and never ends it.

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use proto::kvrpcpb::{Context, RawScanRequest};
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::{Request, request::Cmd};
use security::Security;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;

/// A little less than the largest message that a store takes.
const LARGE: usize = (16 << 20) - 64;
/// Requests that are large, on one connection.
const LARGE_STREAMS: usize = 32;
/// Requests that are small, on one connection.
const SMALL_STREAMS: usize = 200;
/// Connections of one client that shows no certificate.
const UNTRUSTED_CLIENTS: usize = 30;
/// A window of HTTP/2 as small as it may be by default: what does not fit stays in the store.
const WINDOW: u32 = 65_535;
const FRAME: usize = 16 << 10;

/// Whom the attacks are for.
pub struct Target {
    pub address: String,
    pub security: Security,
    /// Of the region with the rows.
    pub context: Context,
    /// Everybody can ask the scheduler for it.
    pub cluster_id: u64,
}

/// What a client does to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attack {
    /// A TLS handshake that announces a long greeting and does not end it.
    HalfHandshakes,
    /// Large messages of which the last byte never comes.
    EndlessMessages,
    /// Messages of the smallest commands that there are: two bytes each.
    TinyCommands,
    /// The same with pairs of a write.
    TinyPairs,
    /// Scans whose answers nobody reads.
    UnreadScans,
    /// Commands that bring large answers, in one message; nobody reads them, and more messages follow.
    UnreadCommands,
    /// Many requests with long headers, to a method that does not exist.
    LongHeaders,
    /// Streams that only stores may open, with large messages of which the last byte never comes.
    EndlessFrames,
    /// The same with empty raft messages: two bytes each.
    TinyFrames,
}

/// All attacks by name, and all at once.
pub fn all() -> Vec<(String, Vec<Attack>)> {
    use Attack::*;
    let with_certificate =
        [EndlessMessages, TinyCommands, TinyPairs, UnreadScans, UnreadCommands, LongHeaders, EndlessFrames, TinyFrames];
    let mut all = vec![("HalfHandshakes".to_owned(), vec![HalfHandshakes])];
    all.extend(with_certificate.map(|attack| (format!("{attack:?}"), vec![attack])));
    all.push(("all together".to_owned(), [vec![HalfHandshakes], with_certificate.to_vec()].concat()));
    all
}

/// Clients that attack.
pub struct Attackers {
    tasks: JoinSet<()>,
    sent: Arc<AtomicU64>,
}

impl Attackers {
    /// Lets `clients` clients begin with each of the attacks.
    pub fn start(target: &Arc<Target>, attacks: &[Attack], clients: usize) -> Self {
        let (mut tasks, sent) = (JoinSet::new(), Arc::new(AtomicU64::new(0)));
        for attack in attacks {
            for _ in 0..clients {
                let (target, sent, attack) = (target.clone(), sent.clone(), *attack);
                tasks.spawn(async move {
                    match attack {
                        Attack::HalfHandshakes => half_handshakes(&target, &sent).await,
                        attack => requests(&target, attack, &sent).await,
                    }
                });
            }
        }
        Self { tasks, sent }
    }

    /// Bytes that were sent, or are about to be.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Ends their connections.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

/// Begins as many greetings as a client can without a certificate. Each ends when the store has enough of it.
async fn half_handshakes(target: &Target, sent: &AtomicU64) {
    // A record of a handshake with the first 16 KB of a greeting of 64 KB; then more of it.
    let mut hello = vec![22, 3, 1, 0x40, 0, 1, 0, 0xff, 0xff];
    hello.resize(5 + 0x4000, 0);
    let more = [&[22, 3, 1, 0x40, 0][..], &[0; 0x4000]].concat();
    let hold = |_| async {
        let Ok(mut stream) = TcpStream::connect(&target.address).await else { return };
        for record in [&hello, &more, &more] {
            if stream.write_all(record).await.is_ok() {
                sent.fetch_add(record.len() as u64, Ordering::Relaxed);
            }
        }
        let _ended = stream.readable().await;
    };
    join_all((0..UNTRUSTED_CLIENTS).map(hold)).await;
}

async fn requests(target: &Target, attack: Attack, sent: &Arc<AtomicU64>) {
    let endpoint = target.security.endpoint(&target.address).expect("an address");
    let endpoint = endpoint.initial_stream_window_size(WINDOW).initial_connection_window_size(WINDOW);
    let channel = loop {
        // Where everybody else attacks, too, the handshake may be too slow.
        if let Ok(channel) = proto::client::connect(endpoint.clone()).await {
            break channel;
        }
    };
    let scan = RawScanRequest { context: Some(target.context.clone()), limit: 10_240, ..Default::default() };
    let (path, streams, message, ends) = match attack {
        Attack::HalfHandshakes => unreachable!("it makes no requests"),
        Attack::EndlessMessages => ("RawPut", LARGE_STREAMS, vec![0; LARGE], false),
        Attack::TinyCommands => ("BatchCommands", LARGE_STREAMS, [0x12, 0].repeat(LARGE / 2), false),
        Attack::TinyPairs => ("RawBatchPut", LARGE_STREAMS, [0x12, 0].repeat(LARGE / 2), true),
        Attack::UnreadScans => ("RawScan", LARGE_STREAMS, scan.encode_to_vec(), true),
        Attack::UnreadCommands => ("BatchCommands", LARGE_STREAMS, commands(&scan), false),
        Attack::LongHeaders => ("Coprocessor", SMALL_STREAMS, vec![0; 100], false),
        Attack::EndlessFrames => ("BatchRaft", LARGE_STREAMS, vec![0; LARGE], false),
        Attack::TinyFrames => ("BatchRaft", LARGE_STREAMS, [0x0a, 0].repeat(LARGE / 2), false),
    };
    let header = if attack == Attack::LongHeaders { "x".repeat(14 << 10) } else { String::new() };
    let (message, path) = (framed(attack, message), format!("/tikvpb.Tikv/{path}"));
    let all = (0..streams).map(|_| {
        let request = http::Request::post(&path).header("content-type", "application/grpc").header("x-long", &header);
        // What a store says of itself.
        let request = request.header("source_cluster_id", target.cluster_id).header("source_store_id", 1);
        let request = request.body(body(message.clone(), ends, sent.clone())).expect("a request");
        hold(channel.clone(), request)
    });
    join_all(all).await;
    pending::<()>().await;
}

/// Sends a request and never looks at what comes back.
async fn hold(mut channel: Channel, request: http::Request<Body>) {
    let ready = poll_fn(|cx| channel.poll_ready(cx)).await;
    let answer = match ready {
        Ok(()) => channel.call(request).await,
        Err(error) => Err(error),
    };
    if let Ok(answer) = answer {
        pending::<()>().await;
        drop(answer);
    }
}

/// Commands that bring some mebibytes each, in a message that is not small itself.
fn commands(scan: &RawScanRequest) -> Vec<u8> {
    let request = Request { cmd: Some(Cmd::RawScan(scan.clone())) };
    let count = 10_000;
    BatchCommandsRequest {
        requests: vec![request; count],
        request_ids: (1..=count as u64).collect(),
        ..Default::default()
    }
    .encode_to_vec()
}

/// The message as gRPC frames it. Of the endless ones a byte is missing; streams of commands get several.
fn framed(attack: Attack, message: Vec<u8>) -> Bytes {
    let is_endless = matches!(attack, Attack::EndlessMessages | Attack::LongHeaders | Attack::EndlessFrames);
    let missing = usize::from(is_endless);
    let length = (message.len() + missing) as u32;
    let frame = [&[0][..], &length.to_be_bytes(), &message].concat();
    let times = if attack == Attack::UnreadCommands { 8 } else { 1 };
    frame.repeat(times).into()
}

fn body(bytes: Bytes, ends: bool, sent: Arc<AtomicU64>) -> Body {
    let frames = (0..bytes.len()).step_by(FRAME).map(move |at| bytes.slice(at..bytes.len().min(at + FRAME)));
    let frames = futures_util::stream::iter(frames).map(move |frame| {
        sent.fetch_add(frame.len() as u64, Ordering::Relaxed);
        Ok::<_, Status>(Frame::data(frame))
    });
    match ends {
        true => Body::new(StreamBody::new(frames)),
        false => Body::new(StreamBody::new(frames.chain(futures_util::stream::pending()))),
    }
}
