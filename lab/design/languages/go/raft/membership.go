// Conf changes: one voter at a time, in force when the entry is applied.
//
// Every input ends with all committed entries applied, so this node never campaigns with an outdated configuration.

package raft

import (
	"slices"

	"lab/tinykv"
)

func votersOf(snapshot tinykv.Snapshot) []uint64 {
	voters := slices.Clone(snapshot.Metadata.ConfState.Voters)
	slices.Sort(voters)
	return voters
}

func without(voters []uint64, id uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(voters), func(voter uint64) bool { return voter == id })
}

func isConfChange(entry tinykv.Entry) bool {
	return entry.EntryType == tinykv.EntryConfChange
}

func (n *node) isVoter(id uint64) bool {
	return slices.Contains(n.voters, id)
}

func (n *node) otherVoters() []uint64 {
	return without(n.voters, n.id)
}

func (n *node) applyConfChange(host tinykv.Host, change tinykv.ConfChange) {
	n.voters = without(n.voters, change.NodeID)
	if change.ChangeType == tinykv.AddNode {
		n.voters = append(n.voters, change.NodeID)
		slices.Sort(n.voters)
	}
	if !n.isVoter(n.id) {
		if n.leader != nil {
			// The last heartbeats tell the remaining voters that the removal is committed.
			n.sendHeartbeats()
		}
		n.stepDown(host)
	} else if n.leader != nil {
		n.updateFollowers()
		// A smaller majority may have acknowledged more.
		n.advanceCommit()
	}
}
