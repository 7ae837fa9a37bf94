// Command example connects etcd's Raft library to `tinykv-tester check`.
package main

import (
	"crypto/rand"
	"encoding/json"
	mathrand "math/rand"
	"os"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protojson"
)

type object = map[string]any

// call has the fields of all calls. The library's types happen to decode the protocol's.
type call struct {
	Op               string
	Node, ID, Target uint64
	Data, Context    []byte
	Body             json.RawMessage
	Stored           struct {
		HardState *pb.HardState `json:"hard_state"`
		Snapshot  *pb.Snapshot
		Entries   []*pb.Entry
	}
}

type node struct {
	*raft.RawNode
	log    *raft.MemoryStorage
	random *mathrand.Rand
}

var input, output = json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)

func main() {
	nodes := map[uint64]*node{}
	for c := (call{}); input.Decode(&c) == nil; c = (call{}) {
		result := object{"op": "return"}
		switch c.Op {
		case "hello":
			result["value"], result["features"] = 1, []string{"durable_writes", "restart", "transfer", "read"}
		case "start":
			nodes[c.Node] = start(c)
		case "stop":
			delete(nodes, c.Node)
		default:
			nodes[c.Node].handle(c)
		}
		emit(result)
	}
}

func start(c call) *node {
	var seed struct{ Value int64 }
	emit(object{"op": "random", "bound": 1 << 30})
	check(input.Decode(&seed))
	random, log := mathrand.New(mathrand.NewSource(seed.Value)), raft.NewMemoryStorage()
	rand.Reader = random
	check(log.ApplySnapshot(c.Stored.Snapshot)) // it has the voters
	check(log.SetHardState(c.Stored.HardState))
	check(log.Append(c.Stored.Entries))
	raw, err := raft.NewRawNode(&raft.Config{ID: c.ID, Storage: log, ElectionTick: 5, HeartbeatTick: 1,
		MaxSizePerMsg: 64, MaxInflightMsgs: 8, PreVote: true, CheckQuorum: true})
	check(err)
	return &node{raw, log, random}
}

func (n *node) handle(c call) {
	rand.Reader = n.random // the library draws its timeouts from crypto/rand
	switch c.Op {
	case "tick":
		n.Tick()
	case "receive_opaque":
		var message pb.Message
		check(protojson.Unmarshal(c.Body, &message))
		_ = n.Step(&message) // a node may drop a message or a proposal
	case "propose":
		_ = n.Propose(c.Data)
	case "transfer_leader":
		n.TransferLeader(c.Target)
	case "read":
		n.ReadIndex(c.Context)
	}
	for n.HasReady() {
		ready := n.Ready()
		check(n.log.Append(ready.Entries))
		emit(object{"op": "write", "write": object{"hard_state": ready.HardState, "entries": convert(ready.Entries)}})
		for _, message := range ready.Messages {
			emit(object{"op": "send_opaque", "to": message.To, "body": json.RawMessage(protojson.Format(message))})
		}
		for _, entry := range convert(ready.CommittedEntries) {
			emit(object{"op": "apply", "entry": entry})
		}
		for _, read := range ready.ReadStates {
			emit(object{"op": "read_ready", "context": read.RequestCtx, "index": read.Index})
		}
		n.Advance(ready)
	}
}

func convert(entries []*pb.Entry) (converted []object) {
	for _, entry := range entries {
		converted = append(converted, object{"index": entry.Index, "term": entry.Term, "data": entry.Data})
	}
	return converted
}

func emit(line object) { check(output.Encode(line)) }

func check(err error) {
	if err != nil {
		panic(err)
	}
}
