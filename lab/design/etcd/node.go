package main

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"lab/tinykv"
)

// node passes each input to the library, and then handles all of the library's outputs.
type node struct {
	id      uint64 // as the library knows it
	raw     *raft.RawNode
	storage *storage
	held    []heldMessage
}

type heldMessage struct {
	message *pb.Message
	sync    uint64 // the sync that it waits for
}

func (n *node) Tick(host tinykv.Host) {
	n.raw.Tick()
	n.work(host)
}

func (n *node) Receive(host tinykv.Host, message tinykv.Message) {
	if message.MsgType == tinykv.MsgReadIndex && message.Term == n.storage.hardState.Term {
		message.Term = 0 // the library's own form; with a term, a follower panics when it forwards the request
	}
	n.step(messageToEtcd(message))
	n.work(host)
}

func (n *node) Synced(host tinykv.Host, token uint64) {
	n.storage.completedSync = token
	n.work(host)
}

func (n *node) Propose(host tinykv.Host, data []byte) (uint64, bool) {
	return n.proposed(host, pb.EntryNormal, n.raw.Propose(data))
}

func (n *node) Compact(tinykv.Host) {
	n.storage.compactApplied()
}

func (n *node) TransferLeader(host tinykv.Host, target uint64) {
	n.raw.TransferLeader(swapID(target))
	n.work(host)
}

func (n *node) ProposeConfChange(host tinykv.Host, change tinykv.ConfChange) (uint64, bool) {
	return n.proposed(host, pb.EntryConfChange, n.raw.ProposeConfChange(changeToEtcd(change)))
}

func (n *node) Read(host tinykv.Host, context []byte) {
	n.raw.ReadIndex(context)
	n.work(host)
}

// proposed returns the outcome of a proposal. The library rejects a conf change by appending an empty entry instead.
func (n *node) proposed(host tinykv.Host, kind pb.EntryType, err error) (uint64, bool) {
	if errors.Is(err, raft.ErrProposalDropped) {
		return 0, false
	}
	check(err)
	n.work(host)
	entry := n.storage.lastEntry()
	return entry.GetIndex(), entry.GetType() == kind
}

func (n *node) step(message *pb.Message) {
	if err := n.raw.Step(message); !errors.Is(err, raft.ErrStepPeerNotFound) {
		check(err)
	}
}

func (n *node) work(host tinykv.Host) {
	isDue := func(held heldMessage) bool { return held.sync <= n.storage.completedSync }
	for {
		for _, held := range n.held {
			if isDue(held) {
				n.deliver(host, held.message)
			}
		}
		n.held = slices.DeleteFunc(n.held, isDue)
		if !n.raw.HasReady() {
			return
		}
		n.handleReady(host, n.raw.Ready())
	}
}

func (n *node) handleReady(host tinykv.Host, ready raft.Ready) {
	n.storage.save(ready)
	for _, message := range ready.Messages {
		switch {
		case message.GetType() == pb.MsgStorageAppend:
			n.hold(n.storage.lastSync, message.Responses...)
		case message.GetType() == pb.MsgStorageApply:
			n.apply(host, message)
		case *sendEarly:
			n.deliver(host, message)
		default:
			n.hold(n.storage.voteSync, message)
		}
	}
	for _, read := range ready.ReadStates {
		host.ReadReady(read.RequestCtx, read.Index)
	}
}

func (n *node) hold(sync uint64, messages ...*pb.Message) {
	for _, message := range messages {
		n.held = append(n.held, heldMessage{message, sync})
	}
}

func (n *node) apply(host tinykv.Host, request *pb.Message) {
	for _, entry := range convertAll(request.Entries, entryFromEtcd) {
		host.Apply(entry)
		if entry.Change != nil {
			n.raw.ApplyConfChange(changeToEtcd(*entry.Change))
		}
	}
	for _, response := range request.Responses {
		n.step(response)
	}
}

func (n *node) deliver(host tinykv.Host, message *pb.Message) {
	switch {
	case message.GetTo() == n.id:
		n.step(message)
	case message.GetType() == pb.MsgTransferLeader || message.GetFrom() != n.id:
		// A follower forwards transfers and other nodes' reads. The project's network carries neither.
	default:
		host.Send(messageFromEtcd(message))
		if message.GetType() == pb.MsgSnap {
			// The library waits for this report. If the snapshot is lost, the receiver rejects the next probe.
			n.raw.ReportSnapshot(message.GetTo(), raft.SnapshotFinish)
		}
	}
}
