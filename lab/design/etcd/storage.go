package main

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"lab/tinykv"
)

// storage writes to the host's disk, and keeps a copy for the library to read. Syncs are numbered from 1.
type storage struct {
	*raft.MemoryStorage
	host      tinykv.Host
	hardState tinykv.HardState

	lastSync      uint64
	voteSync      uint64 // the sync that covers the last change of the term or the vote
	completedSync uint64
}

func newStorage(stored tinykv.Stored, host tinykv.Host) *storage {
	s := &storage{MemoryStorage: raft.NewMemoryStorage(), host: host, hardState: stored.HardState}
	// The library requires a commit index that covers the snapshot.
	commit := max(stored.HardState.Commit, stored.Snapshot.Metadata.Index)
	term, vote := stored.HardState.Term, swapID(stored.HardState.Vote)
	check(s.SetHardState(&pb.HardState{Term: &term, Vote: &vote, Commit: &commit}))
	check(s.ApplySnapshot(snapshotToEtcd(&stored.Snapshot)))
	check(s.Append(convertAll(stored.Entries, entryToEtcd)))
	return s
}

// Snapshot returns the state machine as it is now. The snapshot of the last compaction may lack a new voter.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	return snapshotToEtcd(new(s.host.Snapshot())), nil
}

// save writes a Ready, and starts a sync if it needs one.
func (s *storage) save(ready raft.Ready) {
	write := tinykv.Write{Snapshot: snapshotFromEtcd(ready.Snapshot), Entries: convertAll(ready.Entries, entryFromEtcd)}
	previous := s.hardState
	if !raft.IsEmptyHardState(ready.HardState) {
		s.hardState = tinykv.HardState{Term: ready.GetTerm(), Vote: swapID(ready.GetVote()), Commit: ready.GetCommit()}
		write.HardState = &s.hardState
	}
	if write.HardState == nil && write.Snapshot == nil && len(write.Entries) == 0 {
		return
	}
	s.host.Write(write)
	if write.Snapshot != nil {
		check(s.ApplySnapshot(ready.Snapshot))
		s.host.Restore(*write.Snapshot)
	}
	check(s.Append(ready.Entries))
	if ready.MustSync || write.Snapshot != nil {
		s.lastSync++
		s.host.Sync(s.lastSync)
	}
	if s.hardState.Term != previous.Term || s.hardState.Vote != previous.Vote {
		s.voteSync = s.lastSync
	}
}

func (s *storage) compactApplied() {
	first, err := s.FirstIndex()
	check(err)
	if snapshot := s.host.Snapshot(); snapshot.Metadata.Index >= first {
		check(s.Compact(snapshot.Metadata.Index))
		s.host.Write(tinykv.Write{Snapshot: &snapshot})
	}
}

func (s *storage) lastEntry() *pb.Entry {
	index, err := s.LastIndex()
	check(err)
	entries, err := s.Entries(index, index+1, 0)
	check(err)
	return entries[0]
}
