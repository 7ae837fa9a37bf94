//! Serving gRPC on connections, and pages to browsers.
//!
//! A connection is one task: it reads, works on all that was asked for, and writes. So requests that have come together are answered with one write,
//! and one that is answered from memory wakes no other thread:
//!
//! ```text
//! read what has come ──► every request gets its turn ──► write all answers that are there ──► wait
//!                             └─ one that has to wait goes on when it is woken, on the same task
//! ```
//!
//! tonic's own server makes a task of every request. Each of them wakes the connection for its own answer, which is then written alone.
//!
//! Where requests may hold their thread up, that would keep the others of the connection waiting. There each gets a task ([`Http2::requests_may_block`]).
//!
//! A deadline in the request's headers is the client's business: it resets the stream when that is over, and the request ends here.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt, Stream, StreamExt};
use hyper::rt::Executor;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::server::Connected;

use crate::keepalive::Watched;
use crate::read_ahead::{Bodies, InRounds};

/// Rounds of a connection before others get their turn.
const ROUNDS: usize = 16;
/// hyper's pings must have a timeout, but [`Watched`] decides when a client is dead.
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// The calls that a client may cancel before the server sees them, as when they time out while it is paused. They are
/// handed over in the same poll, so only the connections that are being polled hold any.
const MAX_UNSEEN_RESETS: usize = 4096;
/// The streams that the server resets for a client's error in a connection's life. A late frame of a rejected request
/// counts as one.
const MAX_ERROR_RESETS: usize = 8192;
/// The size of a request's headers, a frame, and a stream's unsent response data.
const MAX_HEADER_BYTES: u32 = 16 << 10;
const MAX_FRAME_BYTES: u32 = 16 << 10;
const MAX_UNSENT_BYTES: usize = 400 << 10;

/// How HTTP/2 is spoken.
#[derive(Clone, Copy, Debug)]
pub struct Http2 {
    /// Bytes of a request that may be on their way before they are read; `None`: 1 MiB.
    pub stream_window: Option<u32>,
    /// The same for all requests of a connection together.
    pub connection_window: Option<u32>,
    /// Requests that a connection may have at a time; `None`: any number.
    pub concurrent_streams: Option<u32>,
    /// Time between two pings.
    pub ping_interval: Duration,
    /// A connection that sends nothing for this long after a ping is closed. Responses in flight add to the time.
    pub ping_timeout: Duration,
    /// Some requests wait without giving their thread back.
    pub requests_may_block: bool,
    /// Who speaks HTTP/1 is answered as well.
    pub takes_http1: bool,
}

impl Http2 {
    fn builder(self, requests: Requests) -> Builder<Requests> {
        let mut builder = Builder::new(requests);
        builder.http1().timer(TokioTimer::new());
        builder
            .http2()
            .timer(TokioTimer::new())
            .auto_date_header(false)
            .initial_stream_window_size(self.stream_window)
            .initial_connection_window_size(self.connection_window)
            .max_concurrent_streams(self.concurrent_streams)
            .max_pending_accept_reset_streams(MAX_UNSEEN_RESETS)
            .max_local_error_reset_streams(MAX_ERROR_RESETS)
            .max_header_list_size(MAX_HEADER_BYTES)
            .max_frame_size(MAX_FRAME_BYTES)
            .max_send_buf_size(MAX_UNSENT_BYTES)
            .keep_alive_interval(self.ping_interval)
            .keep_alive_timeout(NEVER);
        if self.takes_http1 { builder } else { builder.http2_only() }
    }
}

/// An extension of a connection's first request, through which the service can choose the connection's runtime.
#[derive(Clone, Debug)]
pub struct FirstRequest(mpsc::Sender<Handle>);

impl FirstRequest {
    /// Lets `runtime` run the connection and its later requests. The listener's runtime still polls the socket and the
    /// timers, so it must end last.
    pub fn move_connection_to(self, runtime: &Handle) {
        // The connection may have closed.
        drop(self.0.try_send(runtime.clone()));
    }
}

/// Serves `service` on `connections` until `stop`. Requests that run by then are finished first; new ones are not taken.
pub async fn serve<C, S>(connections: impl Stream<Item = C>, service: S, http2: Http2, stop: impl Future<Output = ()>)
where
    C: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    let (stopping, stopped) = watch::channel(());
    {
        // The port is closed when this ends.
        let mut connections = pin!(connections);
        let mut stop = pin!(stop);
        loop {
            let connection = tokio::select! {
                () = &mut stop => break,
                connection = connections.next() => connection,
            };
            let Some(connection) = connection else { break };
            let (first, mut moves) = mpsc::channel(1);
            let mut serving =
                Box::pin(serve_connection(connection, service.clone(), http2, FirstRequest(first), stopped.clone()));
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    Some(runtime) = moves.recv() => drop(runtime.spawn(serving)),
                    () = &mut serving => {}
                }
            });
        }
    }
    drop(stopped);
    let _nobody_is_connected = stopping.send(());
    stopping.closed().await;
}

async fn serve_connection<C, S>(
    connection: C,
    service: S,
    http2: Http2,
    first: FirstRequest,
    mut stopped: watch::Receiver<()>,
) where
    C: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible> + Send + 'static,
    S::Future: Send + 'static,
{
    let info = connection.connect_info();
    let connection = Watched::new(connection, http2.ping_interval.saturating_add(http2.ping_timeout));
    let bodies = Bodies::default();
    let connection = InRounds::new(connection, bodies.clone());
    let (service, first) = (RefCell::new(service), Cell::new(Some(first)));
    let service = service_fn(move |request: http::Request<hyper::body::Incoming>| {
        let mut request = match request.version() {
            http::Version::HTTP_2 => request.map(|body| Body::new(bodies.add(body))),
            _ => request.map(Body::new),
        };
        request.extensions_mut().insert(info.clone());
        if let Some(first) = first.take() {
            request.extensions_mut().insert(first);
        }
        service.borrow_mut().call(request)
    });
    let requests = Requests { waiting: Arc::default(), may_block: http2.requests_may_block };
    let builder = http2.builder(requests.clone());
    let mut connection = pin!(Some(builder.serve_connection(TokioIo::new(connection), service)));
    let mut work = Work::new(requests);
    tokio::select! {
        () = poll_fn(|cx| work.poll(connection.as_mut(), cx)) => return,
        _ = stopped.changed() => {}
    }
    if let Some(connection) = connection.as_mut().as_pin_mut() {
        connection.graceful_shutdown();
    }
    poll_fn(|cx| work.poll(connection.as_mut(), cx)).await;
}

type Request = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Takes the requests that hyper has read.
#[derive(Clone)]
struct Requests {
    waiting: Arc<Mutex<Vec<Request>>>,
    may_block: bool,
}

impl Requests {
    fn take(&self) -> Vec<Request> {
        std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Requests {
    fn execute(&self, request: F) {
        if self.may_block {
            tokio::spawn(request);
            return;
        }
        // One that panics ends alone, and its client is told by hyper.
        let request = AssertUnwindSafe(request).catch_unwind().map(drop);
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).push(Box::pin(request));
    }
}

/// Knows whether there is something to do. What happens while the task works must not put it into the queue of the runtime again.
#[derive(Default)]
struct Bell {
    rung: AtomicBool,
    working: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.rung.store(true, Ordering::SeqCst);
        // Whoever stops working looks at `rung` afterwards: one of the two sees the other.
        if !self.working.load(Ordering::SeqCst) {
            self.task.wake();
        }
    }
}

/// The work of one connection.
struct Work {
    requests: Requests,
    /// Those that wait for something.
    running: FuturesUnordered<Request>,
    bell: Arc<Bell>,
    waker: Waker,
}

impl Work {
    fn new(requests: Requests) -> Self {
        let bell = Arc::<Bell>::default();
        let waker = Waker::from(bell.clone());
        Self { requests, running: FuturesUnordered::new(), bell, waker }
    }

    /// Ready when the connection is closed and all requests have noticed.
    fn poll<E>(
        &mut self,
        mut connection: Pin<&mut Option<impl Future<Output = Result<(), E>>>>,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        self.bell.task.register(cx.waker());
        self.bell.working.store(true, Ordering::SeqCst);
        let waker = self.waker.clone();
        let mut own = Context::from_waker(&waker);
        let mut done = false;
        for _ in 0..ROUNDS {
            self.bell.rung.store(false, Ordering::SeqCst);
            // Why it ends matters to nobody here: the client is gone, or does not speak HTTP/2.
            if connection.as_mut().as_pin_mut().is_some_and(|open| open.poll(&mut own).is_ready()) {
                // After a failed write, only this ends the requests. It also frees the slot at once.
                connection.set(None);
            }
            done = self.work(&mut own) && connection.is_none();
            if done || !self.bell.rung.load(Ordering::SeqCst) {
                break;
            }
        }
        self.bell.working.store(false, Ordering::SeqCst);
        if done {
            return Poll::Ready(());
        }
        if self.bell.rung.load(Ordering::SeqCst) {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Gives every request that can go on its turn. Returns whether none is left.
    fn work(&mut self, cx: &mut Context<'_>) -> bool {
        for mut request in self.requests.take() {
            if request.as_mut().poll(cx).is_pending() {
                self.running.push(request);
            }
        }
        loop {
            match self.running.poll_next_unpin(cx) {
                Poll::Ready(Some(())) => {}
                Poll::Ready(None) => return true,
                Poll::Pending => return false,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;
    use std::sync::atomic::AtomicUsize;

    use hyper::client::conn::http2 as client;
    use hyper_util::rt::TokioExecutor;
    use tokio::io::DuplexStream;
    use tokio::runtime::Runtime;
    use tokio::sync::Notify;

    use super::*;

    /// A connection without a socket, which counts how often it is written to.
    struct Wire(DuplexStream, Arc<AtomicUsize>);

    impl Connected for Wire {
        type ConnectInfo = ();
        fn connect_info(&self) {}
    }

    impl AsyncRead for Wire {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buf: &mut tokio::io::ReadBuf<'_>,
        ) -> Poll<std::io::Result<()>> {
            Pin::new(&mut self.0).poll_read(cx, buf)
        }
    }

    impl AsyncWrite for Wire {
        fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
            self.1.fetch_add(1, Ordering::Relaxed);
            Pin::new(&mut self.0).poll_write(cx, buf)
        }

        fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
            Pin::new(&mut self.0).poll_flush(cx)
        }

        fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
            Pin::new(&mut self.0).poll_shutdown(cx)
        }
    }

    /// `/now` is answered at once, `/later` when the bell rings, `/never` panics.
    #[derive(Clone)]
    struct Paths(Arc<Notify>);

    const HTTP2: Http2 = Http2 {
        stream_window: None,
        connection_window: None,
        concurrent_streams: None,
        ping_interval: Duration::from_secs(10),
        ping_timeout: Duration::from_secs(10),
        requests_may_block: false,
        takes_http1: true,
    };

    static OTHER: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

    impl Service<http::Request<Body>> for Paths {
        type Response = http::Response<Body>;
        type Error = Infallible;
        type Future = Pin<Box<dyn Future<Output = Result<http::Response<Body>, Infallible>> + Send>>;

        fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
            let (bell, first) = (self.0.clone(), request.extensions_mut().remove::<FirstRequest>());
            Box::pin(async move {
                match request.uri().path() {
                    "/later" => bell.notified().await,
                    "/upload" => {
                        bell.notified().await;
                        let upload = http_body_util::BodyExt::collect(request.into_body()).await.unwrap().to_bytes();
                        assert_eq!(upload, messages().flatten().collect::<Vec<u8>>());
                    }
                    "/resume" => bell.notify_one(),
                    "/never" => panic!("on purpose"),
                    "/move" => first.unwrap().move_connection_to(OTHER.handle()),
                    "/moved" => assert!(first.is_none() && Handle::current().id() == OTHER.handle().id()),
                    _ => {}
                }
                Ok(http::Response::new(Body::empty()))
            })
        }
    }

    /// Small messages, and a few large ones among them.
    fn messages() -> impl Iterator<Item = Vec<u8>> {
        (0..15_000).map(|number| vec![number as u8; if number % 5_000 == 1 { 300 } else { 50 }])
    }

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    /// The headers of `POST http://test/PATH`.
    fn headers(stream: u32, flags: u8, path: &str) -> Vec<u8> {
        frame(1, flags, stream, &[b"\x83\x86\x01\x04test\x04", &[path.len() as u8][..], path.as_bytes()].concat())
    }

    /// Lets a server find `burst` in its socket, as after a pause, and then a call that resumes the waiting ones.
    /// Returns whether it responds on `stream`, and does not close the connection.
    async fn responds_after(burst: Vec<u8>, stream: u32) -> bool {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let (mut ours, theirs) = tokio::io::duplex(8 << 20);
        let start = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(4, 0, 0, &[]), frame(4, 1, 0, &[])];
        ours.write_all(&[start.concat(), burst, headers(99_999, 5, "/resume")].concat()).await.unwrap();
        let connections =
            futures_util::stream::iter([Wire(theirs, Arc::default())]).chain(futures_util::stream::pending());
        tokio::spawn(serve(connections, Paths(Arc::default()), HTTP2, std::future::pending()));
        loop {
            let mut head = [0; 9];
            ours.read_exact(&mut head).await.unwrap();
            ours.read_exact(&mut vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize]).await.unwrap();
            match (head[3], head[5..] == stream.to_be_bytes()) {
                (1, true) => return true,
                (3, true) | (7, _) => return false,
                _ => {}
            }
        }
    }

    #[tokio::test]
    async fn calls_that_time_out_in_a_pause_spare_their_connection_but_a_flood_does_not() {
        let cancelled = |call: u32, flags| {
            [
                headers(2 * call + 1, 4, "/now"),
                frame(0, flags, 2 * call + 1, &[0; 40]),
                frame(3, 0, 2 * call + 1, &[0, 0, 0, 8]),
            ]
            .concat()
        };
        // With the flag, a message ends its stream.
        for (calls, flags) in [(2_000, 0), (4_000, 1)] {
            assert!(responds_after((0..calls).flat_map(|call| cancelled(call, flags)).collect(), 99_999).await);
        }
        assert!(!responds_after((0..20_000).flat_map(|call| cancelled(call, 1)).collect(), 99_999).await);
    }

    #[tokio::test]
    async fn many_unread_messages_arrive_whole_but_a_flood_does_not() {
        let earlier = Vec::from_iter((0..30).flat_map(|call| headers(2 * call + 1, 5, "/now")));
        let upload = |messages: &mut dyn Iterator<Item = Vec<u8>>| {
            let frames = messages.flat_map(|message| frame(0, 0, 61, &message)).collect();
            [earlier.clone(), headers(61, 4, "/upload"), frames, frame(0, 1, 61, &[])].concat()
        };
        assert!(responds_after(upload(&mut messages()), 61).await);
        assert!(!responds_after(upload(&mut std::iter::repeat_n(vec![0; 20], 70_000)), 61).await);
    }

    struct Server {
        requests: client::SendRequest<Body>,
        writes: Arc<AtomicUsize>,
        later: Arc<Notify>,
        stop: Arc<Notify>,
        served: tokio::task::JoinHandle<()>,
    }

    async fn start() -> Server {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        let (writes, later, stop) = (Arc::<AtomicUsize>::default(), Arc::<Notify>::default(), Arc::<Notify>::default());
        let (wire, stopped) = (Wire(theirs, writes.clone()), stop.clone());
        let connections = futures_util::stream::iter([wire]).chain(futures_util::stream::pending());
        let service = Paths(later.clone());
        let served = tokio::spawn(async move { serve(connections, service, HTTP2, stopped.notified()).await });
        let (requests, connection) = client::handshake(TokioExecutor::new(), TokioIo::new(ours)).await.unwrap();
        tokio::spawn(connection);
        Server { requests, writes, later, stop, served }
    }

    impl Server {
        fn ask(
            &mut self,
            path: &str,
        ) -> impl Future<Output = hyper::Result<http::Response<hyper::body::Incoming>>> + use<> {
            self.requests.send_request(http::Request::get(format!("http://test{path}")).body(Body::empty()).unwrap())
        }
    }

    #[tokio::test]
    async fn answers_that_are_there_together_leave_with_one_write() {
        let mut server = start().await;
        server.ask("/now").await.unwrap();
        let before = server.writes.load(Ordering::Relaxed);
        let asked: Vec<_> = (0..50).map(|_| server.ask("/now")).collect();
        for answer in futures_util::future::join_all(asked).await {
            assert!(answer.unwrap().status().is_success());
        }
        let writes = server.writes.load(Ordering::Relaxed) - before;
        assert!(writes < 10, "{writes} writes for 50 answers");
    }

    #[tokio::test]
    async fn who_waits_or_panics_holds_nobody_up() {
        let mut server = start().await;
        let later = tokio::spawn(server.ask("/later"));
        assert!(server.ask("/never").await.is_err());
        server.ask("/now").await.unwrap();
        server.later.notify_one();
        later.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn the_first_request_can_move_its_connection_which_still_obeys_a_stop() {
        let mut server = start().await;
        server.ask("/move").await.unwrap();
        server.ask("/moved").await.unwrap();
        server.stop.notify_one();
        server.served.await.unwrap();
    }

    #[tokio::test]
    async fn a_stop_lets_requests_finish() {
        let mut server = start().await;
        let later = tokio::spawn(server.ask("/later"));
        server.ask("/now").await.unwrap();
        server.stop.notify_one();
        tokio::task::yield_now().await;
        assert!(!server.served.is_finished());
        server.later.notify_one();
        later.await.unwrap().unwrap();
        server.served.await.unwrap();
    }
}
