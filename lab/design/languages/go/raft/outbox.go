package raft

import "lab/tinykv"

// outbox writes the node's state, syncs it, and holds each message until the state that it depends on is durable.
//
// Writes that need a sync are numbered from 1. At most one sync is in progress, and the next one covers all writes
// that were made in the meantime (group commit).
type outbox struct {
	written      tinykv.HardState
	lastWrite    uint64
	voteWrite    uint64 // the last write that changed the term or the vote
	durableWrite uint64

	isSyncing  bool
	syncingEnd position // the end of the log when the sync in progress started
	durableEnd position // the end of the log when the last completed sync started

	queued []tinykv.Message // the messages of the current input
	held   []heldMessage
}

type heldMessage struct {
	message tinykv.Message
	write   uint64 // the write that it waits for
}

func (o *outbox) synced(write uint64) {
	o.isSyncing, o.durableWrite, o.durableEnd = false, write, o.syncingEnd
}

func (o *outbox) flush(host tinykv.Host, hardState tinykv.HardState, log *raftLog) {
	write := log.takeUnwritten()
	voteChanged := hardState.Term != o.written.Term || hardState.Vote != o.written.Vote
	if voteChanged || write.Snapshot != nil || len(write.Entries) > 0 {
		// The commit index needs no write of its own. It goes with the entries, so a log with two conf changes
		// always comes with the knowledge that the first is committed.
		write.HardState = &hardState
		host.Write(write)
		o.written = hardState
		o.lastWrite++
	}
	if voteChanged {
		o.voteWrite = o.lastWrite
	}
	if !o.isSyncing && o.durableWrite < o.lastWrite {
		o.isSyncing, o.syncingEnd = true, log.last()
		host.Sync(o.lastWrite)
	}
	o.holdQueued()
	o.sendDurable(host)
}

func (o *outbox) holdQueued() {
	for _, message := range o.queued {
		// A leader's entries leave while its own disk syncs them.
		write := o.voteWrite
		if message.MsgType == tinykv.MsgAppendResponse {
			write = o.lastWrite
		}
		o.held = append(o.held, heldMessage{message, write})
	}
	o.queued = o.queued[:0]
}

func (o *outbox) sendDurable(host tinykv.Host) {
	waiting := o.held[:0]
	for _, held := range o.held {
		if held.write <= o.durableWrite {
			host.Send(held.message)
		} else {
			waiting = append(waiting, held)
		}
	}
	o.held = waiting
}
