// ReadIndex (Raft thesis, section 6.4).
//
// The leader numbers its rounds of heartbeats, and the number travels as their context. A read waits for the first
// round that starts after it arrived. A read is dropped when its leader steps down.

package raft

import (
	"encoding/binary"
	"math"

	"lab/tinykv"
)

type reads struct {
	round   uint64 // the last round that has started
	waiting []read
}

type read struct {
	round   uint64
	origin  uint64 // the node whose client wants the read
	context []byte
}

func (r *reads) push(origin uint64, context []byte) {
	r.waiting = append(r.waiting, read{round: r.round + 1, origin: origin, context: context})
}

func (r *reads) context() []byte {
	if len(r.waiting) == 0 {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, r.round)
}

func roundOf(context []byte) uint64 {
	if len(context) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(context)
}

func (n *node) startRead(context []byte) {
	if n.leader != nil {
		n.leader.reads.push(n.id, context)
	} else if n.following != 0 {
		n.send(tinykv.MsgReadIndex, n.following, tinykv.Message{Entries: []tinykv.Entry{{Data: context}}})
	}
}

func (n *node) handleReadRequest(request tinykv.Message) {
	if n.leader != nil {
		n.leader.reads.push(request.From, request.Entries[0].Data)
	}
}

// serveReads responds to the reads whose round is confirmed, and starts a round if the others need one.
func (n *node) serveReads(host tinykv.Host) {
	reads := &n.leader.reads
	// Until then, an earlier leader may have committed more than this one knows.
	hasCommittedInTerm := n.log.has(n.commit, n.term)
	if len(reads.waiting) == 0 || !hasCommittedInTerm {
		return
	}
	confirmed := n.leader.majorityValue(math.MaxUint64, func(follower *progress) uint64 { return follower.readRound })
	for len(reads.waiting) > 0 && reads.waiting[0].round <= confirmed {
		read := reads.waiting[0]
		reads.waiting = reads.waiting[1:]
		if read.origin == n.id {
			host.ReadReady(read.context, n.commit)
		} else {
			response := tinykv.Message{Index: n.commit, Entries: []tinykv.Entry{{Data: read.context}}}
			n.send(tinykv.MsgReadIndexResp, read.origin, response)
		}
	}
	// Reads that arrive during a round share the next one.
	if len(reads.waiting) > 0 && reads.waiting[0].round > reads.round {
		reads.round++
		n.sendHeartbeats()
	}
}
