package tinykv

// ServeRaft runs Raft nodes for the tester until standard input ends.
func ServeRaft(start Start) {
	run(func(c *connection) { serveRaft(c, start) })
}

// raftCall has the fields of all calls.
type raftCall struct {
	Op      string      `json:"op"`
	Node    uint64      `json:"node"`
	ID      uint64      `json:"id"`
	Stored  *Stored     `json:"stored"`
	Message *Message    `json:"message"`
	Token   uint64      `json:"token"`
	Data    []byte      `json:"data"`
	Target  uint64      `json:"target"`
	Change  *ConfChange `json:"change"`
	Context []byte      `json:"context"`
}

func serveRaft(c *connection, start Start) {
	host := raftHost{c}
	nodes := map[uint64]Node{}
	serve(c, "raft", func(call *raftCall) any {
		switch node := nodes[call.Node]; call.Op {
		case "start":
			nodes[call.Node] = notNil("Start", start(call.ID, *call.Stored, host))
		case "stop":
			delete(nodes, call.Node)
		case "tick":
			node.Tick(host)
		case "receive":
			node.Receive(host, *call.Message)
		case "synced":
			node.Synced(host, call.Token)
		case "propose":
			return indexOrNull(node.Propose(host, call.Data))
		case "compact":
			node.Compact(host)
		case "transfer_leader":
			node.TransferLeader(host, call.Target)
		case "propose_conf_change":
			return indexOrNull(node.ProposeConfChange(host, *call.Change))
		case "read":
			node.Read(host, call.Context)
		default:
			panic(unknownCall(call.Op))
		}
		return nil
	})
}

func indexOrNull(index uint64, ok bool) *uint64 {
	if !ok {
		return nil
	}
	return &index
}

// raftHostCall has the fields of all host calls. They are pointers, so that a 0 is sent and only nil is omitted.
type raftHostCall struct {
	Op       string    `json:"op"`
	Message  *Message  `json:"message,omitempty"`
	Write    *Write    `json:"write,omitempty"`
	Token    *uint64   `json:"token,omitempty"`
	Entry    *Entry    `json:"entry,omitempty"`
	Snapshot *Snapshot `json:"snapshot,omitempty"`
	Context  *[]byte   `json:"context,omitempty"`
	Index    *uint64   `json:"index,omitempty"`
	Bound    *uint64   `json:"bound,omitempty"`
}

// raftHost serves all nodes: a host call acts for the node that is being called.
type raftHost struct{ tester *connection }

func (h raftHost) Send(message Message) {
	h.tester.write(raftHostCall{Op: "send", Message: &message})
}

func (h raftHost) Write(write Write) {
	h.tester.write(raftHostCall{Op: "write", Write: &write})
}

func (h raftHost) Sync(token uint64) {
	h.tester.write(raftHostCall{Op: "sync", Token: &token})
}

func (h raftHost) Apply(entry Entry) {
	h.tester.write(raftHostCall{Op: "apply", Entry: &entry})
}

func (h raftHost) Snapshot() Snapshot {
	return request[Snapshot](h.tester, raftHostCall{Op: "snapshot"})
}

func (h raftHost) Restore(snapshot Snapshot) {
	h.tester.write(raftHostCall{Op: "restore", Snapshot: &snapshot})
}

func (h raftHost) ReadReady(context []byte, index uint64) {
	h.tester.write(raftHostCall{Op: "read_ready", Context: &context, Index: &index})
}

func (h raftHost) Random(bound uint64) uint64 {
	return request[uint64](h.tester, raftHostCall{Op: "random", Bound: &bound})
}
