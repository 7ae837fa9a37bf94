//! A client's link to the shards and the oracle.

use std::fmt::{self, Write};
use std::rc::Rc;
use std::time::Duration;

use design_harness::{FIRST_CLIENT, MILLISECOND};
use txn_interface::host::{Link, Packet, Task};
use txn_interface::{CALL_TIMEOUT, KeyRange, ShardId, Timeout, Timestamp};

use crate::executor::Slot;
use crate::mishap::Transit;
use crate::progress::REPETITION_DELAY;
use crate::report::Entry;
use crate::sim::{ClientId, Event, Sim, State};

/// The trace shows about this many bytes of the text of a message.
const TRACED_BYTES: usize = 400;

/// How many of a transaction's calls a failure report shows.
const REPORTED_CALLS: usize = 8;

pub struct Call {
    pub client: ClientId,
    pub shard: ShardId,
    pub request: Packet,
    pub start_ts: Timestamp,
    /// The keys of the operation that made the call.
    scope: Rc<[KeyRange]>,
    result: Slot<Result<Packet, Timeout>>,
}

impl Call {
    pub fn is_for(&self, key: &[u8]) -> bool {
        self.scope.iter().any(|range| range.contains(key))
    }

    pub fn describe(&self) -> String {
        let result = match self.result.value() {
            Some(Ok(response)) => format!("{response:?}"),
            Some(Err(Timeout)) => "timeout".to_owned(),
            None => "no response yet".to_owned(),
        };
        format!("to shard {}: {:?} -> {result}", self.shard, self.request)
    }
}

/// The request of a call, or a response to it.
#[derive(Clone)]
pub struct Envelope {
    pub call: Rc<Call>,
    pub response: Option<Packet>,
}

impl Envelope {
    pub fn describe(&self) -> String {
        traced(format_args!("{:?}", self.response.as_ref().unwrap_or(&self.call.request)))
    }
}

/// The start of a text. Formatting all of a large message would take most of a run's time.
pub fn traced(text: fmt::Arguments) -> String {
    struct Start(String);
    impl Write for Start {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            self.0.push_str(part);
            if self.0.len() > TRACED_BYTES { Err(fmt::Error) } else { Ok(()) }
        }
    }
    let mut start = Start(String::with_capacity(TRACED_BYTES + 16));
    if start.write_fmt(text).is_ok() { start.0 } else { start.0 + "…" }
}

impl Sim {
    /// Sends a message, unless a mishap interferes.
    pub(crate) fn send(&self, envelope: Envelope) {
        let is_repeating = |state: &State| state.is_repeating(&state.records[&envelope.call.start_ts]);
        let transit = match self.transit_of(&envelope) {
            Transit::Normal if envelope.response.is_none() && is_repeating(&self.state()) => {
                Transit::Delayed(REPETITION_DELAY)
            }
            transit => transit,
        };
        if matches!(transit, Transit::Normal | Transit::Repeated(_) | Transit::ShardCrashes) {
            self.transmit(envelope.clone());
        }
        match transit {
            Transit::Normal | Transit::ShardCrashes => {}
            Transit::Lost | Transit::AllLost | Transit::LinkLost => {
                self.note_fault(envelope.call.client, format!("the network loses {}", envelope.describe()));
            }
            Transit::Delayed(delay) | Transit::Repeated(delay) => {
                self.background(async move |sim| {
                    sim.sleep(delay).await;
                    sim.transmit(envelope);
                });
            }
        }
    }

    /// Delivers a late copy of each request of the client that has written. The oldest comes last, so none repairs it.
    pub(crate) async fn repeat_requests(&self, client: ClientId) {
        let calls = Vec::from_iter(self.state().journal.iter().rev().filter_map(|(_, entry)| match entry {
            Entry::Handled { call, wrote: true, .. } if call.client == client => Some(call.clone()),
            _ => None,
        }));
        for call in calls {
            self.state().faults.occurred = true;
            self.state().log(Entry::Fault("a late copy of the request arrives".to_owned(), Some(call.clone())));
            self.transmit(Envelope { call, response: None });
            self.sleep(5 * MILLISECOND).await;
        }
    }

    fn transmit(&self, envelope: Envelope) {
        let (client, shard) = (FIRST_CLIENT + envelope.call.client, envelope.call.shard);
        let (from, to) = if envelope.response.is_some() { (shard, client) } else { (client, shard) };
        let fields = vec![("what", envelope.describe().into())];
        self.state().world.send(from, to, 0, fields, Event::Arrival(envelope));
    }

    pub(crate) fn receive(&self, envelope: Envelope) {
        match envelope.response {
            Some(response) => envelope.call.result.fill(Ok(response)),
            None => self.serve(envelope),
        }
    }

    pub(crate) fn time_out(&self, request: &Envelope) {
        let call = &request.call;
        if !call.result.is_filled() {
            call.result.fill(Err(Timeout));
            let mut state = self.state();
            state.record(call.start_ts).may_be_undetermined = true;
            state.log(Entry::TimedOut(call.clone()));
            let what = format!("gets no response in time to {}", request.describe());
            state.world.begin("timeout", FIRST_CLIENT + call.client, 0, vec![("what", what.into())]);
        }
    }

    pub(crate) async fn timestamp(&self) -> Timestamp {
        self.ask_oracle(self.inputs.timestamp_step).await
    }

    /// The request and the response each take as long as a message on a healthy network.
    async fn ask_oracle(&self, step: Timestamp) -> Timestamp {
        let delay = || self.state().rng.within(50..=500);
        self.sleep(delay()).await;
        let timestamp = self.state().next_timestamp;
        self.state().next_timestamp += step;
        self.sleep(delay()).await;
        timestamp
    }
}

/// The link of one transaction, so that the checks know which calls and timestamps are its own.
pub struct ClientLink {
    pub sim: Sim,
    pub client: ClientId,
    pub start_ts: Timestamp,
}

impl Link for ClientLink {
    fn shards(&self) -> &[(ShardId, KeyRange)] {
        &self.sim.inputs.ranges
    }

    fn call(&self, shard: ShardId, request: Packet) -> Task<'_, Result<Packet, Timeout>> {
        let exists = self.shards().iter().any(|(id, _)| *id == shard);
        assert!(exists, "there is no shard {shard}; take the id from Cluster::shards or Cluster::shard_of");
        let Self { client, start_ts, .. } = *self;
        let scope = self.sim.state().record(start_ts).scope.clone();
        let call = Rc::new(Call { client, shard, request, start_ts, scope, result: Slot::new() });
        let envelope = Envelope { call: call.clone(), response: None };
        self.sim.state().count_call(start_ts);
        self.sim.send(envelope.clone());
        let mut state = self.sim.state();
        state.costs.requests += 1;
        state.world.after(CALL_TIMEOUT.as_micros() as u64, Event::CallTimeout(envelope));
        let calls = &mut state.record(self.start_ts).calls;
        calls.push(call.clone());
        calls.drain(..calls.len().saturating_sub(REPORTED_CALLS));
        Box::pin(async move { call.result.wait().await })
    }

    fn timestamp(&self) -> Task<'_, Timestamp> {
        Box::pin(async move {
            let is_committing = || self.sim.state().record(self.start_ts).is_committing();
            let asked_in_commit = is_committing();
            // The audit needs room for a snapshot directly after a commit timestamp.
            let timestamp = self.sim.ask_oracle(self.sim.inputs.timestamp_step.max(2)).await;
            if asked_in_commit && is_committing() {
                let mut state = self.sim.state();
                state.record(self.start_ts).timestamps.push(timestamp);
                if state.record(self.start_ts).timestamps.len() > state.faults.spare_timestamps {
                    state.faults.awaiting_timestamp.remove(&self.client);
                }
            }
            let fields = vec![("what", format!("gets timestamp {timestamp}").into())];
            self.sim.state().world.begin("timestamp", FIRST_CLIENT + self.client, 0, fields);
            timestamp
        })
    }

    fn now(&self) -> Duration {
        Duration::from_micros(self.sim.now() + self.sim.state().clock_offset)
    }

    fn sleep(&self, duration: Duration) -> Task<'_, ()> {
        Box::pin(self.sim.sleep(duration.as_micros().try_into().unwrap_or(u64::MAX)))
    }

    fn random(&self) -> u64 {
        self.sim.state().rng.next_u64()
    }

    fn spawn(&self, task: Task<'static, ()>) {
        self.sim.executor.spawn(FIRST_CLIENT + self.client, task);
    }
}
