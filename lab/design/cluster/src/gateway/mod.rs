//! The gateway's process: steps [`Gateway`] with the clock, the nodes' packets and the clients' calls.
//!
//! Everything runs on one thread. gRPC handlers must be `Send` and the database is not, so they reach it by a [`Handle`].

pub mod api;
mod in_flight;
mod raw;
mod session;
pub mod workload;

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use design_stack::{Database, Event, Gateway, Settings};
use file_engine::FileEngine;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use store_interface::{Command, Reply};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use self::api::Error;
use self::in_flight::InFlight;
use crate::directory::Manifest;
use crate::failure::Reporter;
use crate::member::Member;
use crate::net::grpc::Methods;
use crate::net::inbox;
use crate::net::link::Links;
use crate::net::wire::{Frame, Payload, Report, Response};
use crate::process::{open_engine, random, unix_time};
use crate::tikv;
use crate::watchdog::{STEP_LIMIT, Watchdog};

/// How long a client's call waits for the stores.
pub const CALL_LIMIT: Duration = Duration::from_secs(10);
const QUEUED_JOBS: usize = 1024;
const COUNTERS_FILE: &str = "counters.redb";

/// What the clients' calls share.
struct State {
    database: Database,
    in_flight: Arc<InFlight>,
    latches: raw::Latches,
    transactions: session::Transactions,
}

type Job = Box<dyn FnOnce(Rc<State>) -> LocalBoxFuture<'static, ()> + Send>;

#[derive(Clone)]
pub struct Handle(mpsc::Sender<Job>);

impl Handle {
    /// Executes a command on the raw keys, and returns by the deadline.
    pub async fn raw(&self, command: Command, deadline: Instant) -> Result<Reply, Error> {
        self.run(
            move |state| async move { state.raw(command, deadline.saturating_duration_since(Instant::now())).await },
        )
        .await
    }

    /// Runs a task of the gateway to its end, even if the caller goes away.
    async fn run<F>(&self, task: impl FnOnce(Rc<State>) -> F + Send + 'static) -> F::Output
    where
        F: Future<Output: Send> + 'static,
    {
        let (sender, output) = oneshot::channel();
        let job: Job = Box::new(|state| task(state).map(|output| drop(sender.send(output))).boxed_local());
        self.0.send(job).await.expect("the gateway runs until the process exits");
        output.await.expect("the gateway cancels no task")
    }
}

pub async fn run(reporter: Reporter, manifest: Manifest, listener: TcpListener) -> Result<()> {
    let (directory, watchdog) = (reporter.directory.clone(), Watchdog::start(reporter)?);
    let files = directory.engines(Member::GATEWAY, |new| Ok(FileEngine::create(&new.join(COUNTERS_FILE))?))?;
    let disk = Rc::new(open_engine(&files.join(COUNTERS_FILE))?);
    let (started, age_at_start) = (Instant::now(), unix_time().saturating_sub(Duration::from_micros(manifest.id)));
    let now = || age_at_start + started.elapsed();
    let mut gateway = Gateway::start(Settings::new(manifest.layers()?, random()), disk, now());

    let (mut methods, (sender, mut jobs)) = (Methods::default(), mpsc::channel(QUEUED_JOBS));
    let mut frames = inbox::register(&mut methods, manifest.id, Arc::default());
    session::register(&mut methods, manifest.id, Handle(sender.clone()));
    tikv::register(&mut methods, &manifest, Handle(sender));
    let mut server = tokio::spawn(methods.serve(listener));

    let in_flight = Arc::new(InFlight::default());
    let links = Links::start(&manifest, Member::GATEWAY, in_flight.clone());
    let state = Rc::new(State {
        database: gateway.database(),
        in_flight: in_flight.clone(),
        latches: Default::default(),
        transactions: Default::default(),
    });
    loop {
        let (mut new_frames, mut new_jobs, mut events) = (Vec::new(), Vec::new(), Vec::new());
        tokio::select! {
            _ = frames.recv_many(&mut new_frames, inbox::MAX_FRAMES) => {}
            _ = jobs.recv_many(&mut new_jobs, QUEUED_JOBS) => {}
            refusals = in_flight.refusals() => events = refusals,
            () = wait(gateway.next_wakeup().saturating_sub(now())) => {}
            result = &mut server => return result?,
        }
        new_jobs.into_iter().for_each(|job| gateway.spawn(job(state.clone())));
        events.extend(new_frames.into_iter().flat_map(events_of));
        events.iter().for_each(|event| in_flight.received(event));
        let step = async { watchdog.watch(STEP_LIMIT, || gateway.step(now(), events)) };
        // tokio's budget for one poll would otherwise suspend the gateway's tasks, which another executor runs.
        for (store, input) in tokio::task::unconstrained(step).await {
            in_flight.sent(Member(store), &input);
            links.send(Member(store), input.into());
        }
    }
}

/// A timer would round a wait of zero up to a millisecond.
async fn wait(duration: Duration) {
    if duration.is_zero() { tokio::task::yield_now().await } else { tokio::time::sleep(duration).await }
}

fn events_of(Frame { from: store, packets, .. }: Frame) -> impl Iterator<Item = Event> {
    packets.into_iter().filter_map(move |packet| match packet.payload? {
        Payload::Response(Response { id, outcome }) => {
            Some(Event::Response { request_id: id, response: outcome?.into_result() })
        }
        Payload::Report(Report { region, term }) => Some(Event::Report { store, region, term }),
        Payload::Heartbeat(()) => Some(Event::Heartbeat { store }),
        Payload::Message(_) | Payload::Request(_) | Payload::Admin(_) => None,
    })
}

impl From<design_stack::Error> for Error {
    fn from(error: design_stack::Error) -> Self {
        use design_stack::Error::{OneRegion, TooLarge, Unavailable};
        match error {
            Unavailable => Self::Failed(error.to_string()),
            TooLarge { .. } | OneRegion => Self::Invalid(error.to_string()),
            _ => Self::Undetermined("the leader did not respond".to_owned()),
        }
    }
}
