//! Decides in which order the messages for one store leave, and which are dropped.
//!
//! Messages leave in rounds: the whole express lane, then one frame of the bulk lane, so neither lane starves. The bulk
//! lane takes large appends, and small ones beyond a round's allowance. Without those, nothing is reordered.
//!
//! Owner: the send queue, under its lock. Invariants: a region's appends keep their order, because a follower rejects
//! one that leaves a gap; appends never cause another kind of message to be dropped.

use std::collections::{BTreeMap, VecDeque};

use proto::eraftpb::{Message, MessageType};
use proto::raft_serverpb::RaftMessage;

/// The most messages in a frame.
pub(super) const FRAME_MESSAGES: usize = 256;
/// The most bytes in a frame of several messages. The receiver sees none of them before the last byte.
pub(super) const FRAME_BYTES: usize = 64 << 10;
/// The most bytes of appends that wait for one store, and again of all other messages.
pub const QUEUE_BYTES: usize = 64 << 20;
/// The largest append in the express lane.
const SMALL_APPEND_BYTES: usize = 16 << 10;
/// The bytes of appends that the express lane takes per round.
const EXPRESS_BYTES: usize = 256 << 10;

#[derive(Default)]
struct Usage {
    messages: usize,
    bytes: usize,
}

/// A region's messages in the bulk lane.
#[derive(Default)]
struct Deferred {
    count: usize,
    /// Identifies the last one, if it is an append.
    last: Option<[u64; 5]>,
}

/// The waiting messages, each with its encoded size.
#[derive(Default)]
pub(super) struct Lanes {
    express: VecDeque<(usize, RaftMessage)>,
    bulk: VecDeque<(usize, RaftMessage)>,
    deferred: BTreeMap<u64, Deferred>,
    /// How many messages at the front of `express` belong to the current round.
    round: usize,
    /// The bytes of appends that `express` has taken for the next round.
    express_bytes: usize,
    appends: Usage,
    control: Usage,
}

fn as_append(message: &RaftMessage) -> Option<&Message> {
    message.message.as_ref().filter(|inner| inner.msg_type() == MessageType::MsgAppend)
}

/// Whether a message has so few entries that a thread of any stage may write it to the socket.
pub(super) fn is_small(message: &RaftMessage) -> bool {
    let entries = as_append(message).map_or(&[][..], |append| &append.entries);
    entries.iter().map(|entry| entry.data.len()).sum::<usize>() <= SMALL_APPEND_BYTES
}

/// Whether a message must not overtake its region's appends. That would be safe, but a transfer, a replica read,
/// hibernation, a merge or a removal would find the peer without the entries or the commit index that it needs.
fn follows_appends(message: &RaftMessage) -> bool {
    use MessageType::{MsgAppend, MsgReadIndexResp, MsgTimeoutNow};
    message
        .message
        .as_ref()
        .is_none_or(|inner| matches!(inner.msg_type(), MsgAppend | MsgTimeoutNow | MsgReadIndexResp))
}

impl Lanes {
    pub(super) fn len(&self) -> usize {
        self.appends.messages + self.control.messages
    }

    /// Takes a message, unless `capacity` messages or too many bytes of its kind wait. Returns whether it did.
    pub(super) fn push(&mut self, message: &mut RaftMessage, size: usize, capacity: usize) -> bool {
        let append = as_append(message).map(|it| [it.to, it.term, it.index, it.entries.len() as u64, it.commit]);
        let deferred = self.deferred.get(&message.region_id);
        // Each heartbeat that overtakes a probe makes Raft repeat the probe.
        if append.is_some() && deferred.is_some_and(|deferred| deferred.last == append) {
            return true;
        }
        let (usage, append_bytes) = if append.is_some() { (&mut self.appends, size) } else { (&mut self.control, 0) };
        if usage.messages >= capacity || usage.bytes + size > QUEUE_BYTES {
            return false;
        }
        usage.messages += 1;
        usage.bytes += size;
        let is_bulk = append_bytes > SMALL_APPEND_BYTES || self.express_bytes + append_bytes > EXPRESS_BYTES;
        if is_bulk || (deferred.is_some() && follows_appends(message)) {
            let deferred = self.deferred.entry(message.region_id).or_default();
            *deferred = Deferred { count: deferred.count + 1, last: append };
            self.bulk.push_back((size, std::mem::take(message)));
        } else {
            self.express_bytes += append_bytes;
            self.express.push_back((size, std::mem::take(message)));
        }
        true
    }

    /// Removes the messages of the next frame.
    pub(super) fn pop_frame(&mut self) -> Vec<RaftMessage> {
        if self.round == 0 {
            self.begin_round();
        }
        let count = frame_len(&self.express).min(self.round);
        self.round -= count;
        let frame = self.express.drain(..count).map(|(size, message)| {
            let usage = if as_append(&message).is_some() { &mut self.appends } else { &mut self.control };
            usage.messages -= 1;
            usage.bytes -= size;
            message
        });
        frame.collect()
    }

    fn begin_round(&mut self) {
        for (size, message) in self.bulk.drain(..frame_len(&self.bulk)) {
            match self.deferred.get_mut(&message.region_id) {
                Some(deferred) if deferred.count > 1 => deferred.count -= 1,
                _ => _ = self.deferred.remove(&message.region_id),
            }
            self.express.push_back((size, message));
        }
        (self.round, self.express_bytes) = (self.express.len(), 0);
    }
}

/// How many messages at the front of a lane make a frame.
fn frame_len(lane: &VecDeque<(usize, RaftMessage)>) -> usize {
    let mut bytes = 0;
    let fitting = lane.iter().take(FRAME_MESSAGES).take_while(|(size, _)| {
        bytes += size;
        bytes <= FRAME_BYTES
    });
    fitting.count().max(1).min(lane.len())
}

#[cfg(test)]
mod tests {
    use MessageType::*;

    use super::*;

    const LARGE: usize = 1 << 20;

    fn push(lanes: &mut Lanes, region_id: u64, kind: MessageType, index: u64, size: usize) -> bool {
        let message = Some(Message { msg_type: kind as i32, index, ..Default::default() });
        lanes.push(&mut RaftMessage { region_id, message, ..Default::default() }, size, 1000)
    }

    /// The indexes in the next frame.
    fn pop(lanes: &mut Lanes) -> Vec<u64> {
        lanes.pop_frame().into_iter().map(|message| message.message.unwrap().index).collect()
    }

    #[test]
    fn only_independent_messages_overtake_a_large_append() {
        let mut lanes = Lanes::default();
        push(&mut lanes, 1, MsgAppend, 0, LARGE);
        let kinds = [MsgAppend, MsgTimeoutNow, MsgHeartbeat, MsgRequestVote, MsgAppendResponse];
        (1..).zip(kinds).for_each(|(index, kind)| assert!(push(&mut lanes, 1, kind, index, 50)));
        push(&mut lanes, 2, MsgAppend, 6, 50);
        assert_eq!([pop(&mut lanes), pop(&mut lanes)], [vec![3, 4, 5, 6], vec![0]]);
        push(&mut lanes, 1, MsgAppend, 7, 50);
        assert_eq!(pop(&mut lanes), [1, 2, 7]);
        assert_eq!((lanes.len(), lanes.deferred.len(), lanes.appends.bytes, lanes.control.bytes), (0, 0, 0, 0));
    }

    #[test]
    fn a_queue_that_is_full_of_appends_sends_a_heartbeat_soon() {
        for size in [SMALL_APPEND_BYTES, LARGE] {
            let mut lanes = Lanes::default();
            let taken = (1..2000).take_while(|index| push(&mut lanes, *index, MsgAppend, *index, size)).count();
            assert_eq!(taken, (QUEUE_BYTES / size).min(1000));
            assert!(push(&mut lanes, 1, MsgHeartbeat, 0, 50));
            let ahead = (0..1000).flat_map(|_| pop(&mut lanes)).position(|index| index == 0).unwrap();
            assert!(ahead * size <= EXPRESS_BYTES, "{ahead} appends of {size} bytes");
        }
    }

    #[test]
    fn steady_small_messages_do_not_starve_large_ones() {
        let mut lanes = Lanes::default();
        (1..=3).for_each(|index| assert!(push(&mut lanes, 1, MsgAppend, index, LARGE)));
        let sent = (0..6).flat_map(|_| {
            push(&mut lanes, 2, MsgHeartbeat, 0, 50);
            pop(&mut lanes)
        });
        assert_eq!(Vec::from_iter(sent), [0, 1, 0, 0, 2, 0, 0, 3]);
    }

    #[test]
    fn a_probe_is_repeated_only_after_it_has_left() {
        let mut lanes = Lanes::default();
        for _ in 0..2 {
            (0..5).for_each(|_| assert!(push(&mut lanes, 1, MsgAppend, 7, LARGE)));
            assert_eq!((pop(&mut lanes), lanes.len()), (vec![7], 0));
        }
    }
}
