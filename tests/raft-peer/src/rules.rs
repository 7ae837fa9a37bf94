//! What must hold in every group, whoever its members are: the rules of the crate [`raft_rules`], and one more.
//!
//! R-ONCE: a proposal is applied at most once, and where it was promised to be.
//!
//! One [`Rules`] watches one run. It looks at every node that something has happened to, and is told what nodes say, read and apply. A broken
//! rule panics with its name. Transfers of the leadership are not watched: the `raft` crate does not tell how long one has been running.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{Entry, Message};
use raft_rules::{ApplySame, Look, Node as _, Numbers, ReadsAreFresh, Rule, Said, Voters};

use crate::machine::Machine;
use crate::member::Packet;
use crate::node::Node;

/// The memory of one run.
#[derive(Default)]
pub struct Rules {
    everywhere: raft_rules::Rules,
    apply_same: ApplySame,
    reads: ReadsAreFresh<u64>,
    /// Payload of a proposal -> where it was applied.
    applied: BTreeMap<Bytes, u64>,
    /// Payload of a proposal -> where it was promised to be.
    promised: BTreeMap<Bytes, (u64, u64)>,
    /// Numbers of the reads that were asked through the leader.
    forwarded_reads: BTreeSet<u64>,
    answered_reads: u64,
    answered_forwarded_reads: u64,
}

/// Panics with the name of the rule if it is broken.
fn demand<R: Rule>(_rule: &R, verdict: Result<(), String>) {
    if let Err(message) = verdict {
        panic!("{}: {message}", R::ID);
    }
}

impl Rules {
    /// Looks at a node, unless it is down or nothing about it has changed.
    pub fn look(&mut self, nodes: &mut BTreeMap<u64, Node>, id: u64) {
        let Some((before, changed_from)) = nodes.get_mut(&id).and_then(Node::observe) else { return };
        let look = Seen { nodes, node: &nodes[&id], before, changed_from };
        if let Err(violation) = self.everywhere.look(&look) {
            panic!("{violation}");
        }
        let verdict = self.reads.look(&look);
        demand(&self.reads, verdict);
    }

    /// Node `id` hands a message to the network.
    pub fn hear(&mut self, id: u64, packet: &Packet) {
        let message = Message::decode(packet.bytes.clone()).expect("what a member sends decodes");
        if let Err(violation) = self.everywhere.hear(&Said::with(id, &message)) {
            panic!("{violation}");
        }
    }

    /// A proposal was accepted.
    pub fn on_promise(&mut self, payload: Bytes, at: (u64, u64)) {
        self.promised.insert(payload, at);
    }

    /// A node, which had applied everything up to `before`, has applied an entry and is at `machine` now.
    pub fn on_apply(&mut self, id: u64, before: u64, entry: &Entry, machine: &Machine) {
        let verdict = self.apply_same.applied(id, before, entry.index, entry.term, machine.chain);
        demand(&self.apply_same, verdict);
        if entry.data.is_empty() || entry.entry_type != 0 {
            return;
        }
        let at = *self.applied.entry(entry.data.clone()).or_insert(entry.index);
        let (index, term) = (entry.index, entry.term);
        assert!(
            at == index,
            "R-ONCE: node {id} applied a proposal at index {index} that was already applied at index {at}"
        );
        let promised = self.promised.get(&entry.data).copied();
        assert!(
            promised == Some((index, term)),
            "R-ONCE: node {id} applied a proposal at index {index} (term {term}), but it was reported as {}",
            promised.map_or("dropped".to_owned(), |(index, term)| format!("appended at index {index} (term {term})"))
        );
    }

    /// A node has installed a snapshot.
    pub fn on_install(&mut self, id: u64, machine: &Machine) {
        let verdict = self.apply_same.restored(id, machine.applied, machine.term, machine.chain);
        demand(&self.apply_same, verdict);
    }

    /// A read is asked of a leader in this life.
    pub fn on_read(&mut self, id: u64, life: u64, number: u64) {
        self.reads.asked(id, number, Some(life));
    }

    /// A read is asked of a node that passes it on to its leader.
    pub fn on_forwarded_read(&mut self, id: u64, number: u64) {
        self.forwarded_reads.insert(number);
        self.reads.asked(id, number, None);
    }

    /// A read may be answered once `index` is applied.
    pub fn on_read_confirmed(&mut self, id: u64, index: u64, number: u64) {
        let is_forwarded = self.forwarded_reads.contains(&number);
        self.answered_reads += u64::from(!is_forwarded);
        self.answered_forwarded_reads += u64::from(is_forwarded);
        let verdict = self.reads.answered(id, &number, index);
        demand(&self.reads, verdict);
    }

    /// How many reads were answered.
    pub fn answered_reads(&self) -> u64 {
        self.answered_reads
    }

    /// How many answers came to reads that were asked through the leader.
    pub fn answered_forwarded_reads(&self) -> u64 {
        self.answered_forwarded_reads
    }
}

/// A node that something has happened to.
struct Seen<'a> {
    nodes: &'a BTreeMap<u64, Node>,
    node: &'a Node,
    before: Numbers,
    changed_from: Option<u64>,
}

impl Look for Seen<'_> {
    type Node = Node;

    fn node(&self) -> &Node {
        self.node
    }

    fn before(&self) -> Numbers {
        self.before
    }

    fn changed_from(&self) -> Option<u64> {
        self.changed_from
    }

    fn voters(&self) -> Voters {
        let members = self.node.members();
        [members.voters, members.voters_outgoing]
    }

    fn ticks(&self) -> u64 {
        0
    }

    fn is_durable(&self, voter: u64, index: u64, term: u64) -> bool {
        let log = self.nodes.get(&voter).map(|node| node.disk().durable());
        log.is_some_and(|log| log.truncated.0 > index || log.term(index) == Ok(term))
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.numbers().life > 0)
    }
}
