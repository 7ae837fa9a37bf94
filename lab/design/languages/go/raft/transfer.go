// Leader transfer (Raft thesis, section 3.10). While a transfer is in progress, the leader rejects proposals.

package raft

import "lab/tinykv"

type transfer struct {
	target uint64
	ticks  int
}

func (l *leader) isTransferringTo(id uint64) bool {
	return l.transfer != nil && l.transfer.target == id
}

func (n *node) startTransfer(target uint64) {
	if follower := n.follower(target); follower != nil && !n.leader.isTransferringTo(target) {
		n.leader.transfer = &transfer{target: target}
		n.continueTransfer(follower)
	}
}

// continueTransfer tells a follower to campaign if it is the target and has the whole log. Every heartbeat response
// repeats this, because the message may be lost.
func (n *node) continueTransfer(follower *progress) {
	if n.leader.isTransferringTo(follower.id) && follower.matched == n.log.last().index {
		n.send(tinykv.MsgTimeoutNow, follower.id, tinykv.Message{})
	}
}

func (n *node) tickTransfer() {
	if n.leader.transfer == nil {
		return
	}
	n.leader.transfer.ticks++
	if n.leader.transfer.ticks >= tinykv.ElectionTicks {
		n.leader.transfer = nil
	}
}

func (n *node) handleTimeoutNow(host tinykv.Host) {
	if isFollower := n.leader == nil && n.votes == nil; isFollower {
		n.campaign(host, []byte(tinykv.CampaignTransfer))
	}
}
