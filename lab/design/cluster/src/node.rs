//! A node: one store on two file engines.
//!
//! The store has a thread of its own, so messages leave and arrive while it syncs. Each step gets all inputs that have
//! arrived since the previous one, with at most one tick.

use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use eraftpb::MessageType;
use file_engine::FileEngine;
use store_interface::{Context, Engine, Envelope, Input, Mutation, Outbox, Refusal, Region, Reply, Store};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::directory::{Directory, Manifest};
use crate::failure::Reporter;
use crate::member::Member;
use crate::net::grpc::Methods;
use crate::net::inbox;
use crate::net::link::Links;
use crate::net::wire::{Counters, Frame, Payload, Report, Response};
use crate::process::{open_engine, random, unix_time};
use crate::watchdog::{START_LIMIT, STEP_LIMIT, Watchdog};

const TICK: Duration = Duration::from_millis(50);
const LOG_FILE: &str = "log.redb";
const DATA_FILE: &str = "data.redb";

pub async fn run(reporter: Reporter, manifest: Manifest, listener: TcpListener) -> Result<()> {
    let Reporter { directory, member, .. } = reporter.clone();
    let (mut methods, counters) = (Methods::default(), Arc::<Mutex<Counters>>::default());
    let frames = inbox::register(&mut methods, manifest.id, counters.clone());
    // Raft tolerates lost messages, and the gateway lost responses.
    let links = Links::start(&manifest, member, Arc::new(()));
    let store_thread = tokio::task::spawn_blocking(move || {
        let node = Rc::new(Node { member, manifest, links, counters, watchdog: Watchdog::start(reporter)? });
        let store = node.open_store(&directory)?;
        let server = tokio::spawn(methods.serve(listener));
        node.drive(store, frames);
        Handle::current().block_on(server)?
    });
    store_thread.await?
}

struct Node {
    member: Member,
    manifest: Manifest,
    links: Links,
    watchdog: Watchdog,
    counters: Arc<Mutex<Counters>>,
}

impl Node {
    fn open_store(self: &Rc<Self>, directory: &Directory) -> Result<Box<dyn Store>> {
        let layers = self.manifest.layers()?;
        let engines = directory.engines(self.member, |new| {
            FileEngine::create(&new.join(LOG_FILE))?;
            FileEngine::create(&new.join(DATA_FILE))?;
            let context = self.context(new)?;
            self.watchdog.watch(STEP_LIMIT, || layers.bootstrap(&context));
            context.log.sync();
            context.data.sync();
            Ok(())
        })?;
        let context = self.context(&engines)?;
        Ok(self.watchdog.watch(START_LIMIT, || layers.open(context)))
    }

    fn context(self: &Rc<Self>, engines: &Path) -> Result<Context> {
        let open = |name| -> Result<_> {
            let file = open_engine(&engines.join(name))?;
            Ok(Rc::new(MeteredEngine { file, is_log: name == LOG_FILE, counters: self.counters.clone() }))
        };
        Ok(Context {
            store_id: self.member.0,
            seed: random(),
            log: open(LOG_FILE)?,
            data: open(DATA_FILE)?,
            outbox: self.clone(),
            logger: slog::Logger::root(slog::Discard, slog::o!()),
        })
    }

    /// Steps the store until the server ends.
    fn drive(&self, mut store: Box<dyn Store>, mut inbox: mpsc::Receiver<Frame>) {
        let mut next_tick = Instant::now();
        loop {
            let mut frames = Vec::new();
            let receive = tokio::time::timeout_at(next_tick.into(), inbox.recv_many(&mut frames, inbox::MAX_FRAMES));
            if Handle::current().block_on(receive) == Ok(0) {
                return;
            }
            let packets = frames.into_iter().flat_map(|frame| frame.packets);
            let mut inputs = Vec::from_iter(packets.filter_map(|packet| packet.payload?.into_input()));
            let started = Instant::now();
            if started >= next_tick {
                next_tick = started + TICK;
                inputs.push(Input::Tick);
                self.links.send(Member::GATEWAY, Payload::Heartbeat(()));
            }
            self.watchdog.watch(STEP_LIMIT, || store.step(inputs));
            // Every step adds to this, which shows the commands that the node responds.
            self.counters.lock().unwrap().step_micros += started.elapsed().as_micros().max(1) as u64;
        }
    }
}

impl Outbox for Node {
    fn send(&self, envelope: Envelope) {
        let is_snapshot = envelope.raft.as_ref().is_some_and(|message| message.msg_type() == MessageType::MsgSnapshot);
        let (to, payload) = (Member(envelope.to.store), Payload::from(Input::Message(envelope)));
        let mut counters = self.counters.lock().unwrap();
        counters.messages += 1;
        counters.message_bytes += payload.encoded_len() as u64;
        counters.snapshots += u64::from(is_snapshot);
        self.links.send(to, payload);
    }

    fn respond(&self, request_id: u64, response: Result<Reply, Refusal>) {
        self.links.send(Member::GATEWAY, Payload::Response(Response::new(request_id, response)));
    }

    fn report(&self, region: &Region, term: u64) {
        self.links.send(Member::GATEWAY, Payload::Report(Report { region: region.clone(), term }));
    }

    fn note(&self, region_id: u64, text: &str) {
        let age = unix_time().saturating_sub(Duration::from_micros(self.manifest.id));
        eprintln!("{:.3} s  region {region_id}: {text}", age.as_secs_f64());
    }
}

/// Counts what the benchmark shows of an engine.
struct MeteredEngine {
    file: FileEngine,
    is_log: bool,
    counters: Arc<Mutex<Counters>>,
}

impl Engine for MeteredEngine {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.counters.lock().unwrap().pairs_read += 1;
        self.file.get(key)
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Vec<(Bytes, Bytes)> {
        let pairs = self.file.scan(start, end);
        self.counters.lock().unwrap().pairs_read += pairs.len() as u64;
        pairs
    }

    fn write(&self, batch: Vec<Mutation>) {
        self.counters.lock().unwrap().mutations += batch.len() as u64;
        self.file.write(batch);
    }

    fn sync(&self) {
        let started = Instant::now();
        self.file.sync();
        let mut counters = self.counters.lock().unwrap();
        counters.sync_micros += started.elapsed().as_micros() as u64;
        if self.is_log {
            counters.log_syncs += 1;
        } else {
            counters.data_syncs += 1;
        }
    }
}
