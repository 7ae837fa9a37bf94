package tinykv

const (
	// ElectionTicks is the shortest election timeout. A timeout is a random number of ticks from ElectionTicks to
	// 2*ElectionTicks - 1.
	ElectionTicks = 10

	// HeartbeatTicks is the number of ticks in which a leader contacts every other voter at least once.
	HeartbeatTicks = 2

	// CampaignTransfer is the Context of a MsgRequestVote in an election that MsgTimeoutNow started.
	CampaignTransfer = "CampaignTransfer"
)

// Start starts or restarts the node with this id (never 0) from the contents of its disk. The state machine has been
// reset to stored.Snapshot.
type Start func(id uint64, stored Stored, host Host) Node

// Node is one node of a Raft group. The tests of a milestone call no method of a later milestone.
type Node interface {
	// Tick reports that one tick of the node's clock has passed (milestone 1).
	Tick(host Host)

	// Receive delivers a message from another node (milestone 1).
	Receive(host Host, message Message)

	// Synced reports that the [Host.Sync] with this token has completed (milestone 1).
	Synced(host Host, token uint64)

	// Propose proposes a client's command, which is never empty (milestone 2). It returns the index of the new entry
	// and true, or false if the node rejects the proposal.
	Propose(host Host, data []byte) (index uint64, ok bool)

	// Compact asks the node to replace the applied entries on its disk with a snapshot (milestone 4).
	Compact(host Host)

	// TransferLeader asks the node to transfer its leadership to target (milestone 5).
	TransferLeader(host Host, target uint64)

	// ProposeConfChange proposes to add or remove one voter (milestone 6). It returns what Propose returns.
	ProposeConfChange(host Host, change ConfChange) (index uint64, ok bool)

	// Read asks for a linearizable read (milestone 7). The node responds with [Host.ReadReady], now or later.
	// The context is not empty, and no other read on any node ever has the same one.
	Read(host Host, context []byte)
}

// Host is everything that a node can do to its surroundings: the network, the disk, the application's state machine
// and the source of random numbers. The tests implement it.
type Host interface {
	// Send sends a message to message.To. The network may lose, delay, duplicate or reorder it.
	Send(message Message)

	// Write writes to the disk. The write takes no time, and is not durable until a later sync completes. A crash
	// keeps the synced writes and a prefix of the others.
	Write(write Write)

	// Sync starts to make all earlier writes durable. [Node.Synced] reports the completion with the token, which is
	// yours to choose. Several syncs may be in progress; they complete in the order in which they started.
	Sync(token uint64)

	// Apply applies the next committed entry to the state machine, whatever its type, and even if it is empty.
	Apply(entry Entry)

	// Snapshot returns a snapshot of the state machine as it is now. Its metadata has the index and term of the last
	// applied entry, and the voters at that index.
	Snapshot() Snapshot

	// Restore replaces the state machine with a snapshot from the leader.
	Restore(snapshot Snapshot)

	// ReadReady reports that the read with this context may be served once the state machine has applied index. The
	// application does the waiting.
	ReadReady(context []byte, index uint64)

	// Random returns a random number from 0 to bound - 1. The bound must be at least 1.
	Random(bound uint64) uint64
}

// Stored is the contents of a node's disk.
type Stored struct {
	// HardState is the last hard state written; all zeros on a new disk.
	HardState HardState `json:"hard_state"`
	// Snapshot is the last snapshot written. On a new disk it has index 0, term 0 and the group's initial voters.
	Snapshot Snapshot `json:"snapshot"`
	// Entries is the log, from the index after the snapshot's.
	Entries []Entry `json:"entries,omitempty"`
}

// Write is one atomic write: a crash keeps all of its parts or none. The parts take effect in the order of the fields.
type Write struct {
	// HardState, unless nil, replaces the hard state.
	HardState *HardState `json:"hard_state,omitempty"`
	// Snapshot, unless nil, replaces the snapshot. If the log has an entry with the snapshot's index and term, the
	// entries after it stay and the others are deleted. Otherwise the whole log is deleted.
	Snapshot *Snapshot `json:"snapshot,omitempty"`
	// Entries have consecutive indexes. They replace the log from the index of the first one to its end.
	Entries []Entry `json:"entries,omitempty"`
}
