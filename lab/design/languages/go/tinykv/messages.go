package tinykv

// MessageType says what a [Message] means, and which of its fields count.
type MessageType string

// The types of messages, in the order in which the specification introduces them.
const (
	MsgRequestVote            MessageType = "MsgRequestVote"
	MsgRequestVoteResponse    MessageType = "MsgRequestVoteResponse"
	MsgHeartbeat              MessageType = "MsgHeartbeat"
	MsgHeartbeatResponse      MessageType = "MsgHeartbeatResponse"
	MsgRequestPreVote         MessageType = "MsgRequestPreVote"
	MsgRequestPreVoteResponse MessageType = "MsgRequestPreVoteResponse"
	MsgAppend                 MessageType = "MsgAppend"
	MsgAppendResponse         MessageType = "MsgAppendResponse"
	MsgSnapshot               MessageType = "MsgSnapshot"
	MsgTimeoutNow             MessageType = "MsgTimeoutNow"
	MsgReadIndex              MessageType = "MsgReadIndex"
	MsgReadIndexResp          MessageType = "MsgReadIndexResp"
)

// Message is what one Raft node tells another. Every message has the first four fields. The specification says which
// of the others each type uses; leave the rest at their zero values.
type Message struct {
	MsgType MessageType `json:"msg_type"`
	To      uint64      `json:"to,omitempty"`
	From    uint64      `json:"from,omitempty"`
	Term    uint64      `json:"term,omitempty"`

	LogTerm    uint64    `json:"log_term,omitempty"`
	Index      uint64    `json:"index,omitempty"`
	Entries    []Entry   `json:"entries,omitempty"`
	Commit     uint64    `json:"commit,omitempty"`
	Reject     bool      `json:"reject,omitempty"`
	RejectHint uint64    `json:"reject_hint,omitempty"`
	Context    []byte    `json:"context,omitempty"`
	Snapshot   *Snapshot `json:"snapshot,omitempty"`
}

// EntryType says what an [Entry] holds.
type EntryType string

const (
	// EntryNormal is a command, or a new leader's empty entry. It is the zero value.
	EntryNormal EntryType = ""
	// EntryConfChange adds or removes a voter.
	EntryConfChange EntryType = "EntryConfChange"
)

// Entry is one entry of the log.
type Entry struct {
	EntryType EntryType `json:"entry_type,omitempty"`
	Term      uint64    `json:"term,omitempty"`
	Index     uint64    `json:"index,omitempty"`
	// Data is the command of an EntryNormal.
	Data []byte `json:"data,omitempty"`
	// Change takes the place of Data in an EntryConfChange, and is nil otherwise.
	Change *ConfChange `json:"change,omitempty"`
}

// ConfChangeType says what a [ConfChange] does.
type ConfChangeType string

// The types of conf changes.
const (
	AddNode    ConfChangeType = "AddNode"
	RemoveNode ConfChangeType = "RemoveNode"
)

// ConfChange adds or removes the voter NodeID. ID and Context belong to the application: keep them unchanged.
type ConfChange struct {
	ChangeType ConfChangeType `json:"change_type"`
	NodeID     uint64         `json:"node_id,omitempty"`
	ID         uint64         `json:"id,omitempty"`
	Context    []byte         `json:"context,omitempty"`
}

// HardState is the current term, the vote in that term (0 for none), and a commit index.
type HardState struct {
	Term   uint64 `json:"term,omitempty"`
	Vote   uint64 `json:"vote,omitempty"`
	Commit uint64 `json:"commit,omitempty"`
}

// Snapshot is the state machine at one index. It comes from [Host.Snapshot] or a leader; never build or change one.
type Snapshot struct {
	Data     []byte           `json:"data,omitempty"`
	Metadata SnapshotMetadata `json:"metadata"`
}

// SnapshotMetadata is the index and term of the last entry that a snapshot covers, and the configuration there.
type SnapshotMetadata struct {
	Index     uint64    `json:"index,omitempty"`
	Term      uint64    `json:"term,omitempty"`
	ConfState ConfState `json:"conf_state"`
}

// ConfState is a configuration: the ids of the voters.
type ConfState struct {
	Voters []uint64 `json:"voters,omitempty"`
}
