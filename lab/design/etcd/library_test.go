// The two findings of docs/contribute/maintaining.md#etcds-raft-library, with neither the adapter nor the tester.

package main

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

func newDisk(voters ...uint64) *raft.MemoryStorage {
	disk := raft.NewMemoryStorage()
	check(disk.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{ConfState: &pb.ConfState{Voters: voters}}}))
	return disk
}

func newRawNode(config raft.Config) *raft.RawNode {
	config.ElectionTick, config.HeartbeatTick, config.MaxSizePerMsg, config.MaxInflightMsgs = 10, 1, 1<<20, 512
	raw, err := raft.NewRawNode(&config)
	check(err)
	return raw
}

func campaignAlone(disk *raft.MemoryStorage) *raft.RawNode {
	raw := newRawNode(raft.Config{ID: 1, Storage: disk})
	check(raw.Campaign())
	advance(raw, disk)
	return raw
}

// advance handles one Ready. The disk keeps only the writes that the library wants synced, as after a power failure.
func advance(raw *raft.RawNode, disk *raft.MemoryStorage) raft.Ready {
	ready := raw.Ready()
	check(disk.Append(ready.Entries))
	if ready.MustSync && !raft.IsEmptyHardState(ready.HardState) {
		check(disk.SetHardState(ready.HardState))
	}
	raw.Advance(ready)
	return ready
}

func TestOnlyVoterServesStaleReadAfterRestart(t *testing.T) {
	disk := newDisk(1)
	raw := campaignAlone(disk)
	advance(raw, disk)
	check(raw.Propose([]byte("command")))
	for raw.HasReady() {
		advance(raw, disk)
	}
	applied := raw.BasicStatus().Applied

	raw = campaignAlone(disk)
	raw.ReadIndex([]byte("read"))
	reads := advance(raw, disk).ReadStates
	if applied != 2 || len(reads) != 1 || reads[0].Index != 1 {
		t.Fatalf("applied %d, then read %v; update docs/contribute/maintaining.md#etcds-raft-library", applied, reads)
	}
}

func TestEarlyMessagesLetNodeLeadOneTermTwice(t *testing.T) {
	disks := map[uint64]*raft.MemoryStorage{2: newDisk(1, 2, 3), 3: newDisk(1, 2, 3)}
	peers := map[uint64]*raft.RawNode{}
	for id, disk := range disks {
		peers[id] = newRawNode(raft.Config{ID: id, Storage: disk})
	}
	// In each round, node 1 crashes before any write is durable. The network delays its MsgApps.
	for _, command := range []string{"first", "second"} {
		raw := newRawNode(raft.Config{ID: 1, Storage: newDisk(1, 2, 3), AsyncStorageWrites: true})
		var sent *pb.Entry
		exchange := func() {
			for raw.HasReady() {
				for _, message := range raw.Ready().Messages {
					switch to := message.GetTo(); message.GetType() {
					case pb.MsgApp:
						sent = message.Entries[len(message.Entries)-1]
					case pb.MsgVote, pb.MsgHeartbeat:
						check(peers[to].Step(message))
						check(raw.Step(advance(peers[to], disks[to]).Messages[0]))
					}
				}
			}
		}
		check(raw.Campaign())
		exchange()
		check(raw.Propose([]byte(command)))
		raw.Tick()
		exchange()
		if sent.GetTerm() != 1 || sent.GetIndex() != 2 || string(sent.GetData()) != command {
			t.Fatalf("sent %v; update docs/contribute/maintaining.md#etcds-raft-library", sent)
		}
	}
}
