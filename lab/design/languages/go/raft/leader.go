// A leader's replication: what it knows of each follower, what it sends next, and what is committed.

package raft

import (
	"slices"

	"lab/tinykv"
)

type leader struct {
	followers           []*progress // exactly the other voters, sorted by id
	transfer            *transfer
	reads               reads
	ticksSinceHeartbeat int
}

type progress struct {
	id         uint64
	matched    uint64 // the highest index that the follower has acknowledged in this term
	readRound  uint64 // the highest round of heartbeats that it has responded to
	next       uint64
	sentCommit uint64
	// Whether the leader is searching for the index at which the logs match. It then sends one message at a time.
	isProbing bool
	// Whether a message is due even without new entries: a probe, or a check that no entries were lost.
	isDue bool
}

// follower returns nil unless this node leads and id is another voter.
func (n *node) follower(id uint64) *progress {
	if n.leader == nil {
		return nil
	}
	for _, follower := range n.leader.followers {
		if follower.id == id {
			return follower
		}
	}
	return nil
}

// updateFollowers makes the leader's followers match its configuration.
func (n *node) updateFollowers() {
	var followers []*progress
	for _, voter := range n.otherVoters() {
		follower := n.follower(voter)
		if follower == nil {
			follower = &progress{id: voter, next: n.log.last().index + 1, isProbing: true, isDue: true}
		}
		followers = append(followers, follower)
	}
	n.leader.followers = followers
}

// majorityValue returns the highest value that a majority of the voters has reached.
func (l *leader) majorityValue(own uint64, valueOf func(*progress) uint64) uint64 {
	values := []uint64{own}
	for _, follower := range l.followers {
		values = append(values, valueOf(follower))
	}
	slices.Sort(values)
	return values[(len(values)-1)/2]
}

func (n *node) becomeLeader() {
	n.role = role{leader: &leader{}}
	n.updateFollowers()
	n.appendEntry(tinykv.Entry{})
}

func (n *node) proposeEntry(host tinykv.Host, entry tinykv.Entry) (uint64, bool) {
	if n.leader == nil || n.leader.transfer != nil {
		return 0, false
	}
	index := n.appendEntry(entry)
	n.finish(host)
	return index, true
}

func (n *node) appendEntry(entry tinykv.Entry) uint64 {
	entry.Index, entry.Term = n.log.last().index+1, n.term
	n.log.put(entry)
	return entry.Index
}

func (n *node) tickHeartbeat() {
	n.leader.ticksSinceHeartbeat++
	if n.leader.ticksSinceHeartbeat >= tinykv.HeartbeatTicks {
		n.leader.ticksSinceHeartbeat = 0
		n.sendHeartbeats()
	}
}

func (n *node) sendHeartbeats() {
	for _, follower := range n.leader.followers {
		// After the matched index, the follower's log may differ from this one.
		commit := min(n.commit, follower.matched)
		n.send(tinykv.MsgHeartbeat, follower.id, tinykv.Message{Commit: commit, Context: n.leader.reads.context()})
	}
}

func (n *node) handleHeartbeatResponse(response tinykv.Message) {
	follower := n.follower(response.From)
	if follower == nil {
		return
	}
	follower.readRound = max(follower.readRound, roundOf(response.Context))
	if follower.isProbing || follower.matched < n.log.last().index {
		follower.isDue = true
	}
	n.continueTransfer(follower)
}

func (n *node) handleAppendResponse(response tinykv.Message) {
	follower := n.follower(response.From)
	if follower == nil {
		return
	}
	switch {
	case response.Reject:
		isForEarlierProbe := follower.isProbing && response.Index != follower.next-1
		if response.Index > follower.matched && !isForEarlierProbe {
			possible := n.log.lastPossibleMatch(response.RejectHint, response.LogTerm)
			follower.next = max(possible, follower.matched) + 1
			follower.isProbing, follower.isDue = true, true
		}
	case response.Index > follower.matched:
		follower.matched = response.Index
		follower.next = max(follower.next, response.Index+1)
		follower.isProbing = false
		n.continueTransfer(follower)
	case response.Index == follower.next-1:
		follower.isProbing = false
	}
}

func (n *node) advanceCommit() {
	if n.leader == nil {
		return
	}
	var own uint64
	if durable := n.outbox.durableEnd; durable.term == n.term {
		own = durable.index
	}
	index := n.leader.majorityValue(own, func(follower *progress) uint64 { return follower.matched })
	if index > n.commit && n.log.has(index, n.term) {
		n.commit = index
	}
}

// replicate sends each follower the entries, the commit index or the snapshot that it lacks.
func (n *node) replicate(host tinykv.Host) {
	for _, follower := range n.leader.followers {
		hasNews := follower.next <= n.log.last().index || follower.sentCommit < n.commit
		if follower.isDue || hasNews && !follower.isProbing {
			follower.isDue = false
			n.replicateTo(host, follower)
		}
	}
}

func (n *node) replicateTo(host tinykv.Host, follower *progress) {
	index := follower.next - 1
	term, ok := n.log.term(index)
	if !ok {
		// If the snapshot is lost, the follower rejects the next probe, and gets another.
		snapshot := host.Snapshot()
		follower.next, follower.isProbing = snapshot.Metadata.Index+1, true
		n.send(tinykv.MsgSnapshot, follower.id, tinykv.Message{Snapshot: &snapshot})
		return
	}
	// The log can change while the message waits for a sync.
	entries := slices.Clone(n.log.after(index))
	request := tinykv.Message{Index: index, LogTerm: term, Entries: entries, Commit: n.commit}
	n.send(tinykv.MsgAppend, follower.id, request)
	follower.sentCommit = n.commit
	if !follower.isProbing {
		follower.next = n.log.last().index + 1
	}
}
