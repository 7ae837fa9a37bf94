// Package raft is the reference solution of the Raft design project. It makes the same host calls as the one in Rust.
//
// Every input changes the state in memory and queues messages. The method finish then does what follows from the new
// state: it commits, applies, replicates, writes and sends. So no handler has to know when a message may leave.
package raft

import (
	"slices"

	"lab/tinykv"
)

type node struct {
	id      uint64
	term    uint64
	vote    uint64 // the candidate that got this node's vote in the term, or 0
	commit  uint64
	applied uint64
	voters  []uint64 // the configuration at the applied index, sorted

	role
	electionTicksLeft int
	log               raftLog
	outbox            outbox
}

// role is the state that a change of role discards. At most one field is set.
type role struct {
	following uint64          // a follower's leader, if it knows one
	votes     map[uint64]bool // the votes that a candidate has won
	leader    *leader
}

// Start starts or restarts the node with this id from the contents of its disk.
func Start(id uint64, stored tinykv.Stored, host tinykv.Host) tinykv.Node {
	snapshot := positionOf(stored.Snapshot)
	n := &node{
		id:      id,
		term:    stored.HardState.Term,
		vote:    stored.HardState.Vote,
		commit:  max(stored.HardState.Commit, snapshot.index),
		applied: snapshot.index,
		voters:  votersOf(stored.Snapshot),
		log:     raftLog{snapshot: snapshot, entries: stored.Entries},
		outbox:  outbox{written: stored.HardState},
	}
	n.resetElectionTimer(host)
	n.finish(host)
	return n
}

func (n *node) Tick(host tinykv.Host) {
	if n.leader != nil {
		n.tickTransfer()
		n.tickHeartbeat()
	} else {
		n.tickElection(host)
	}
	n.finish(host)
}

func (n *node) Receive(host tinykv.Host, message tinykv.Message) {
	if message.Term > n.term {
		n.term, n.vote = message.Term, 0
		n.stepDown(host)
	}
	hasNoTerm := message.MsgType == tinykv.MsgReadIndex && message.Term == 0
	if message.Term == n.term || hasNoTerm {
		n.dispatch(host, message)
	} else if isFromLeader(message) {
		// The term of this response makes a deposed leader step down.
		n.send(tinykv.MsgAppendResponse, message.From, tinykv.Message{})
	}
	n.finish(host)
}

func (n *node) Synced(host tinykv.Host, token uint64) {
	n.outbox.synced(token)
	n.finish(host)
}

func (n *node) Propose(host tinykv.Host, data []byte) (uint64, bool) {
	return n.proposeEntry(host, tinykv.Entry{Data: data})
}

func (n *node) Compact(host tinykv.Host) {
	if n.applied > n.log.snapshot.index {
		n.log.install(host.Snapshot())
		n.finish(host)
	}
}

func (n *node) TransferLeader(host tinykv.Host, target uint64) {
	n.startTransfer(target)
	n.finish(host)
}

func (n *node) ProposeConfChange(host tinykv.Host, change tinykv.ConfChange) (uint64, bool) {
	if slices.ContainsFunc(n.log.after(n.applied), isConfChange) {
		return 0, false
	}
	return n.proposeEntry(host, tinykv.Entry{EntryType: tinykv.EntryConfChange, Change: &change})
}

func (n *node) Read(host tinykv.Host, context []byte) {
	n.startRead(context)
	n.finish(host)
}

// dispatch handles a message of the current term.
func (n *node) dispatch(host tinykv.Host, message tinykv.Message) {
	if isFromLeader(message) {
		n.role = role{following: message.From}
		n.resetElectionTimer(host)
	}
	switch message.MsgType {
	case tinykv.MsgRequestVote:
		n.handleVoteRequest(host, message)
	case tinykv.MsgRequestVoteResponse:
		if !message.Reject {
			n.countVote(message.From)
		}
	case tinykv.MsgAppend:
		n.handleAppend(message)
	case tinykv.MsgHeartbeat:
		n.handleHeartbeat(message)
	case tinykv.MsgSnapshot:
		n.handleSnapshot(host, message)
	case tinykv.MsgAppendResponse:
		n.handleAppendResponse(message)
	case tinykv.MsgHeartbeatResponse:
		n.handleHeartbeatResponse(message)
	case tinykv.MsgTimeoutNow:
		n.handleTimeoutNow(host)
	case tinykv.MsgReadIndex:
		n.handleReadRequest(message)
	case tinykv.MsgReadIndexResp:
		host.ReadReady(message.Entries[0].Data, message.Index)
	}
}

func (n *node) finish(host tinykv.Host) {
	n.advanceCommit()
	for n.applied < n.commit {
		n.applied++
		entry := n.log.entry(n.applied)
		host.Apply(entry)
		if isConfChange(entry) {
			n.applyConfChange(host, *entry.Change)
		}
	}
	if n.leader != nil {
		n.serveReads(host)
		n.replicate(host)
	}
	n.outbox.flush(host, tinykv.HardState{Term: n.term, Vote: n.vote, Commit: n.commit}, &n.log)
}

// send fills in the fields that every message has, and queues the message.
func (n *node) send(kind tinykv.MessageType, to uint64, message tinykv.Message) {
	message.MsgType, message.To, message.From, message.Term = kind, to, n.id, n.term
	n.outbox.queued = append(n.outbox.queued, message)
}

func isFromLeader(message tinykv.Message) bool {
	kind := message.MsgType
	return kind == tinykv.MsgAppend || kind == tinykv.MsgHeartbeat || kind == tinykv.MsgSnapshot
}
