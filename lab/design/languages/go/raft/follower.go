// A follower's handling of its leader's entries, heartbeats and snapshots (Raft paper, sections 5.3 and 7).

package raft

import "lab/tinykv"

func (n *node) handleAppend(request tinykv.Message) {
	if request.Index < n.commit {
		// Committed entries match the leader's, and may be compacted here.
		n.acknowledge(request.From, n.commit)
		return
	}
	if !n.log.has(request.Index, request.LogTerm) {
		hint := n.log.lastPossibleMatch(request.Index, request.LogTerm)
		term, _ := n.log.term(hint)
		rejection := tinykv.Message{Reject: true, Index: request.Index, RejectHint: hint, LogTerm: term}
		n.send(tinykv.MsgAppendResponse, request.From, rejection)
		return
	}
	for _, entry := range request.Entries {
		// A delayed message must not delete the entries that came after it.
		if !n.log.has(entry.Index, entry.Term) {
			n.log.put(entry)
		}
	}
	matched := request.Index + uint64(len(request.Entries))
	n.commit = max(n.commit, min(request.Commit, matched))
	n.acknowledge(request.From, matched)
}

func (n *node) handleHeartbeat(heartbeat tinykv.Message) {
	n.commit = max(n.commit, heartbeat.Commit)
	n.send(tinykv.MsgHeartbeatResponse, heartbeat.From, tinykv.Message{Context: heartbeat.Context})
}

func (n *node) handleSnapshot(host tinykv.Host, message tinykv.Message) {
	snapshot := *message.Snapshot
	if index := snapshot.Metadata.Index; index > n.commit {
		n.commit, n.applied = index, index
		n.voters = votersOf(snapshot)
		n.log.install(snapshot)
		host.Restore(snapshot)
	}
	n.acknowledge(message.From, n.commit)
}

func (n *node) acknowledge(to, index uint64) {
	n.send(tinykv.MsgAppendResponse, to, tinykv.Message{Index: index})
}
