//! The requests of clients and administrators, with contents from the whole range that the specification allows.

use design_harness::{Broken, Checked};
use prost::Message as _;
use raft_interface::Bytes;
use raft_interface::eraftpb::{ConfChange, ConfChangeType, EntryType};

use crate::cluster::Cluster;
use crate::machine::conf_change;
use crate::{GROUP, words};

const LONGEST_CONTEXT: usize = 300;

impl Cluster<'_> {
    /// Proposes a new command at a running node. Returns its index if the node accepts it.
    pub fn propose(&mut self, id: u64) -> Checked<Option<u64>> {
        let data = match self.requests % 5 {
            0 | 1 => Bytes::from("the same command"),
            // Only its entry's type tells this command from a conf change.
            2 => ConfChange { change_type: ConfChangeType::RemoveNode.into(), node_id: 3, ..ConfChange::default() }
                .encode_to_vec()
                .into(),
            _ => self.unique_bytes(),
        };
        self.propose_data(id, data)
    }

    pub(crate) fn propose_data(&mut self, id: u64, data: Bytes) -> Checked<Option<u64>> {
        self.request(id, &format!("propose a command of {} bytes", data.len()));
        let index = self.call(id, |node, host| node.propose(host, data.clone()))?;
        self.check_proposal(id, index, EntryType::EntryNormal, |entry| entry.data == data)
    }

    /// Proposes a conf change at a running node. Returns its index if the node accepts it.
    pub fn propose_conf_change(&mut self, id: u64, kind: ConfChangeType, node_id: u64) -> Checked<Option<u64>> {
        self.request(id, &format!("{} {node_id}", kind.as_str_name()));
        let (label, context) =
            if self.requests % 3 == 1 { (0, Bytes::new()) } else { (!self.requests, self.unique_bytes()) };
        let change = ConfChange { id: label, change_type: kind.into(), node_id, context };
        let index = self.call(id, |node, host| node.propose_conf_change(host, change.clone()))?;
        let written = index.and_then(|index| self.node(id).disk.written.entry(index)).and_then(conf_change);
        if let Some(written) = written.as_ref().filter(|written| **written != change) {
            let details = format!("node {id} accepted {change:?}\nbut wrote {written:?}");
            self.record(Broken::contract("D-PROPOSAL", details).rule("raft-99"));
        }
        let has_effect = written.is_some_and(|it| (it.change_type(), it.node_id) == (kind, node_id));
        self.check_proposal(id, index, EntryType::EntryConfChange, |_| has_effect)
    }

    /// Asks a running node to compact its log.
    pub fn compact(&mut self, id: u64) -> Checked {
        self.request(id, "compact the log");
        let applied = self.node(id).machine.index;
        self.call(id, |node, host| node.compact(host))?;
        let index = self.node(id).disk.written.snapshot_index();
        if index < applied {
            let details =
                format!("node {id} has applied index {applied}, but after `compact` its snapshot has index {index}");
            self.record(Broken::contract("D-SNAPSHOT", details).rule("raft-76"));
        }
        Ok(())
    }

    /// Asks a running node to transfer its leadership.
    pub fn transfer_leader(&mut self, id: u64, target: u64) -> Checked {
        self.request(id, &format!("transfer the leadership to node {target}"));
        self.call(id, |node, host| node.transfer_leader(host, target))
    }

    /// Asks a running node for a read. Returns its context.
    pub fn read(&mut self, id: u64) -> Checked<Bytes> {
        let context = self.unique_bytes();
        self.request(id, &format!("read {}", context.escape_ascii()));
        self.observer.read_requested(id, &context);
        self.call(id, |node, host| node.read(host, context.clone()))?;
        Ok(context)
    }

    /// Bytes that no other request has, in a form that changes from one request to the next.
    fn unique_bytes(&self) -> Bytes {
        let number = self.requests;
        match number % 7 {
            0 => [&[b'.'; LONGEST_CONTEXT - 8][..], &number.to_be_bytes()].concat().into(),
            1 if number < 256 => vec![number as u8 - 1].into(),
            2 => number.to_be_bytes().to_vec().into(),
            3 => (!number).to_le_bytes().to_vec().into(),
            _ => format!("request-{number}").into(),
        }
    }

    pub(crate) fn request(&mut self, id: u64, name: &str) {
        self.requests += 1;
        self.world.begin("request", id, GROUP, vec![("what", format!("receives the request: {name}").into())]);
    }

    fn check_proposal(
        &mut self,
        id: u64,
        index: Option<u64>,
        kind: EntryType,
        has_content: impl FnOnce(&raft_interface::eraftpb::Entry) -> bool,
    ) -> Checked<Option<u64>> {
        let Some(index) = index.filter(|_| !self.observer.only_outcomes) else { return Ok(index) };
        let node = &self.observer.nodes[&id];
        let entry = node.disk.written.entry(index);
        let broken = |rule, reason| {
            let (entry, node) = (entry.map_or("none".to_owned(), words::entry), words::node(node));
            let details = format!(
                "node {id} accepted a proposal at index {index}, but {reason}\nits entry there: {entry}\nnode {id} {node}"
            );
            Broken::contract("D-PROPOSAL", details).rule(rule)
        };
        let is_first = self.observer.ledger.proposed.insert((index, node.view.term));
        match entry {
            None if !node.leads() => self.record(broken("raft-51", "does not lead, and has dropped it")),
            None if index > node.view.last => self.record(broken("raft-23", "has not written it")),
            _ if !node.leads() => return Err(broken("raft-52", "does not lead")),
            _ if !is_first => return Err(broken("raft-53", "has accepted another one there")),
            Some(entry) if entry.term == node.view.term && entry.entry_type() == kind && has_content(entry) => {}
            _ => return Err(broken("raft-53", "has written something else there")),
        }
        Ok(Some(index))
    }
}
