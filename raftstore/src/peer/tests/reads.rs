//! When reads are released. The graded tests play Raft and the apply worker, and accept any design of the barrier.

use proto::eraftpb::{Message, MessageType};

use super::{Peer, follower, report_applied, settle};
use crate::{
    command::{ReadCommand, RequestHeader},
    fixture::{Fixture, Responses, epoch, message, no_op},
    peer::read::{
        ReadContext,
        barrier::{ReadBarrier, ReadIndex},
    },
};

use Event::*;

/// What happens before a call of the barrier.
#[derive(Clone, Copy, Debug)]
enum Event {
    ReadArrives,
    ReadArrivesAndSendFails,
    OldestRequestGetsResponse,
    NewestRequestGetsResponse,
    AllRequestsGetResponses,
    AnotherRequestGetsResponse,
    EntryIsApplied,
}

const EVENTS: [Event; 7] = [
    ReadArrives,
    OldestRequestGetsResponse,
    EntryIsApplied,
    NewestRequestGetsResponse,
    AllRequestsGetResponses,
    ReadArrivesAndSendFails,
    AnotherRequestGetsResponse,
];

/// A request that the barrier has sent.
#[derive(Debug)]
struct Sent {
    id: u64,
    reads_before_it: u64,
    index: u64,
    has_response: bool,
}

/// The barrier's surroundings. One more entry is committed before each request, so each has a higher read index.
#[derive(Default)]
struct Reads {
    barrier: ReadBarrier,
    events: Vec<Event>,
    sent: Vec<Sent>,
    arrived: u64,
    committed: u64,
    applied: u64,
    released: u64,
}

impl Reads {
    fn after(events: &[Event]) -> Self {
        let mut reads = Reads::default();
        events.iter().for_each(|event| reads.step(*event));
        reads
    }

    /// Calls the barrier once if a read waits, and checks what must be true after every call.
    fn step(&mut self, event: Event) {
        self.events.push(event);
        let responses = self.responses_of(event);
        self.applied += u64::from(matches!(event, EntryIsApplied));
        // As in a peer, a barrier lasts only while a read waits.
        if self.released == self.arrived {
            (self.barrier, self.sent, self.arrived, self.released) = Default::default();
        }
        self.arrived += u64::from(matches!(event, ReadArrives | ReadArrivesAndSendFails));
        if self.arrived == 0 {
            return;
        }
        let (arrived, mut has_failed, mut is_needless) = (self.arrived, false, false);
        let mut send = || {
            is_needless |= self.sent.last().map_or(0, |last| last.reads_before_it) == arrived;
            has_failed = matches!(event, ReadArrivesAndSendFails);
            self.committed += u64::from(!has_failed);
            let index = self.committed;
            let request = Sent { id: 100 * index, reads_before_it: arrived, index, has_response: false };
            self.sent.extend((!has_failed).then_some(request));
            (!has_failed).then_some(100 * index)
        };
        self.released = self.released.max(self.barrier.release(arrived, &responses, self.applied, &mut send));

        let is_complete = |request: &&Sent| request.has_response && request.index <= self.applied;
        let safe = self.sent.iter().filter(is_complete).map(|request| request.reads_before_it).max().unwrap_or(0);
        assert!(self.released <= safe, "read {} is released too early{self}", safe + 1);
        assert!(!is_needless, "a request was sent, although no read has arrived since the previous one{self}");
        let has_reason_to_wait = has_failed || !self.sent.iter().all(|request| is_complete(&request));
        assert!(self.released == arrived || has_reason_to_wait, "read {} waits for nothing{self}", self.released + 1);
    }

    fn responses_of(&mut self, event: Event) -> Vec<ReadIndex> {
        let mut open = self.sent.iter_mut().filter(|request| !request.has_response);
        let chosen = match event {
            OldestRequestGetsResponse => Vec::from_iter(open.next()),
            NewestRequestGetsResponse => Vec::from_iter(open.next_back()),
            AllRequestsGetResponses => open.rev().collect(),
            AnotherRequestGetsResponse => return [50, 150].map(|request| ReadIndex { request, index: 0 }).into(),
            _ => Vec::new(),
        };
        let respond = |request: &mut Sent| {
            request.has_response = true;
            ReadIndex { request: request.id, index: request.index }
        };
        chosen.into_iter().map(respond).collect()
    }

    /// Responds and applies until all reads are released. `step` fails if the barrier stalls.
    fn finish(mut self) {
        while self.released < self.arrived {
            self.step(AllRequestsGetResponses);
            self.step(EntryIsApplied);
        }
    }
}

impl std::fmt::Display for Reads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Reads { events, sent, arrived, applied, released, .. } = self;
        write!(f, "\none call after each of: {events:?}\narrived {arrived}, applied {applied}, released {released}")?;
        sent.iter().try_for_each(|request| write!(f, "\n{request:?}"))
    }
}

#[test]
fn a_read_waits_for_its_response_and_its_index_2b() {
    Reads::after(&[ReadArrives, OldestRequestGetsResponse, EntryIsApplied]).finish();
    Reads::after(&[ReadArrives, EntryIsApplied, AnotherRequestGetsResponse, OldestRequestGetsResponse]).finish();
    Reads::after(&[ReadArrivesAndSendFails, EntryIsApplied]).finish();
}

#[test]
fn a_read_needs_a_request_that_was_sent_after_it_2b() {
    Reads::after(&[ReadArrives, ReadArrives, OldestRequestGetsResponse, EntryIsApplied]).finish();
    Reads::after(&[ReadArrives, OldestRequestGetsResponse, ReadArrives, EntryIsApplied]).finish();
    Reads::after(&[ReadArrives, ReadArrivesAndSendFails, OldestRequestGetsResponse, EntryIsApplied]).finish();
}

#[test]
fn reads_are_released_while_others_keep_arriving_2b() {
    // After each start, a newer request is always incomplete: it lacks its response, or its index is not applied.
    let lagging_apply = [ReadArrives, OldestRequestGetsResponse, ReadArrives, OldestRequestGetsResponse];
    for start in [&[ReadArrives, ReadArrives][..], &lagging_apply] {
        let (mut reads, cycle) = (Reads::after(start), [ReadArrives, OldestRequestGetsResponse, EntryIsApplied]);
        let mut progress = 0;
        for event in cycle.repeat(200) {
            reads.step(event);
            progress = progress.max(reads.released);
        }
        assert!(progress > 0, "the first read starves: after {start:?}, 200 times {cycle:?} do not release it");
        reads.finish();
    }
}

#[test]
fn reads_are_correct_in_every_order_of_events_2b() {
    // The shortest sequences come first, so a failure shows a small example.
    for length in 1..=5 {
        for code in 0..EVENTS.len().pow(length) {
            let events = (0..length).map(|place| EVENTS[code / EVENTS.len().pow(place) % EVENTS.len()]);
            Reads::after(&Vec::from_iter(events)).finish();
        }
    }
}

/// Queues a follower's read, and returns its ReadIndex request. The barrier must allow several at a time.
fn forward(peer: &mut Peer, responses: &Responses, ts: u64) -> Message {
    let header = RequestHeader { epoch: epoch(5, 5).unwrap(), ..Default::default() };
    peer.admit_read(Ok(()), ReadCommand { header, callback: responses.callback(ts) }, ts);
    let mut sent = settle(peer).into_iter().filter_map(|sent| sent.message);
    sent.find(|sent| sent.msg_type() == MessageType::MsgReadIndex).expect("the read needs a request")
}

fn respond(peer: &mut Peer, request: &Message, index: u64) {
    peer.step(Message { index, entries: request.entries.clone(), ..message(MessageType::MsgReadIndexResp, 12, 11, 6) });
    settle(peer);
}

fn follower_of_12() -> Peer {
    let mut peer = follower(&Fixture::new());
    peer.step(message(MessageType::MsgHeartbeat, 12, 11, 6));
    settle(&mut peer);
    peer
}

#[test]
fn a_request_carries_the_timestamps_of_all_reads_that_it_may_release() {
    let (mut peer, responses) = (follower_of_12(), Responses::default());
    let _lost = forward(&mut peer, &responses, 90);
    let request = forward(&mut peer, &responses, 70);
    assert_eq!(ReadContext::decode(&request.entries[0].data).unwrap().ts, 90);
    respond(&mut peer, &request, 5);
    assert_eq!(responses.take(), ["70: Ok", "90: Ok"]);
}

#[test]
fn a_late_or_repeated_response_neither_releases_nor_delays_a_read() {
    let (mut peer, responses) = (follower_of_12(), Responses::default());
    let late = forward(&mut peer, &responses, 1);
    let second = forward(&mut peer, &responses, 2);
    respond(&mut peer, &second, 5);
    assert_eq!(responses.take(), ["1: Ok", "2: Ok"]);

    let third = forward(&mut peer, &responses, 3);
    respond(&mut peer, &late, 5);
    respond(&mut peer, &third, 6);
    respond(&mut peer, &third, 9);
    assert_eq!(responses.take(), [""; 0]);
    let entries = vec![no_op(6, 6)];
    peer.step(Message { index: 5, log_term: 5, commit: 6, entries, ..message(MessageType::MsgAppend, 12, 11, 6) });
    settle(&mut peer);
    report_applied(&mut peer, 6, Vec::new());
    settle(&mut peer);
    assert_eq!(responses.take(), ["3: Ok"]);
    assert!(peer.reads.is_idle());
}
