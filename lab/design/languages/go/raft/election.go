// Elections: the timer, requests for votes and their responses (Raft paper, sections 5.2 and 5.4.1).

package raft

import "lab/tinykv"

func (n *node) resetElectionTimer(host tinykv.Host) {
	n.electionTicksLeft = tinykv.ElectionTicks + int(host.Random(tinykv.ElectionTicks))
}

func (n *node) tickElection(host tinykv.Host) {
	n.electionTicksLeft--
	if n.electionTicksLeft <= 0 {
		n.campaign(host, nil)
	}
}

// stepDown makes the node a follower without a leader. A timer that runs is left alone, so that a candidate with an
// outdated log cannot delay the nodes that can win.
func (n *node) stepDown(host tinykv.Host) {
	if n.leader != nil {
		n.resetElectionTimer(host)
	}
	n.role = role{}
}

func (n *node) campaign(host tinykv.Host, context []byte) {
	if !n.isVoter(n.id) {
		return
	}
	n.term, n.vote = n.term+1, n.id
	n.role = role{votes: map[uint64]bool{}}
	n.resetElectionTimer(host)
	last := n.log.last()
	for _, voter := range n.otherVoters() {
		n.send(tinykv.MsgRequestVote, voter, tinykv.Message{Index: last.index, LogTerm: last.term, Context: context})
	}
	n.countVote(n.id)
}

func (n *node) handleVoteRequest(host tinykv.Host, request tinykv.Message) {
	last := n.log.last()
	isFree := n.vote == 0 || n.vote == request.From
	isUpToDate := request.LogTerm > last.term || request.LogTerm == last.term && request.Index >= last.index
	grant := isFree && isUpToDate
	if grant {
		n.vote = request.From
		n.resetElectionTimer(host)
	}
	n.send(tinykv.MsgRequestVoteResponse, request.From, tinykv.Message{Reject: !grant})
}

func (n *node) countVote(from uint64) {
	if n.votes == nil || !n.isVoter(from) {
		return
	}
	n.votes[from] = true
	if len(n.votes) > len(n.voters)/2 {
		n.becomeLeader()
	}
}
