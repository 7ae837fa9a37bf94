package tinykv

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

// play gives a session the script's lines that start with ">", and expects those that start with "<".
func play(t *testing.T, project string, session func(*connection), script string) {
	t.Helper()
	input := fmt.Sprintf(`{"op":"hello","project":%q,"version":1}`+"\n", project)
	want := `{"op":"return","value":1}` + "\n"
	for line := range strings.SplitSeq(strings.TrimSpace(script), "\n") {
		if direction, text, _ := strings.Cut(strings.TrimSpace(line), " "); direction == ">" {
			input += text + "\n"
		} else {
			want += text + "\n"
		}
	}
	var output bytes.Buffer
	session(newConnection(strings.NewReader(input), &output))
	if output.String() != want {
		t.Errorf("got:\n%.2000s\nwant:\n%.2000s", &output, want)
	}
}

func wantPanic(t *testing.T, text string) {
	if cause := fmt.Sprint(recover()); !strings.Contains(cause, text) {
		t.Errorf("got the panic %q, want one with %q", cause, text)
	}
}

// echoNode sends its messages back at the next tick.
type echoNode struct {
	Node
	received []Message
}

func (n *echoNode) Receive(_ Host, message Message) { n.received = append(n.received, message) }

func (n *echoNode) Tick(host Host) {
	for _, message := range n.received {
		host.Send(message)
	}
}

func (n *echoNode) Propose(host Host, _ []byte) (uint64, bool) {
	host.Sync(host.Random(10))
	return 7, false
}

func echoNodes(c *connection) {
	serveRaft(c, func(uint64, Stored, Host) Node { return &echoNode{} })
}

const startNode = `
	> {"op":"start","node":1,"id":1,"stored":{},"unknown":[1]}
	< {"op":"return"}`

func TestKeptMessagesSurviveLaterCalls(t *testing.T) {
	data := base64.StdEncoding.EncodeToString(make([]byte, 2<<20))
	first := `{"msg_type":"MsgAppend","to":18446744073709551615,"entries":[{"index":1,"data":"` + data + `"}]}`
	second := `{"msg_type":"MsgAppend","entries":[{"entry_type":"EntryConfChange","change":{"change_type":"AddNode"}}]}`
	play(t, "raft", echoNodes, startNode+`
		> {"op":"receive","node":1,"message":`+first+`}
		< {"op":"return"}
		> {"op":"receive","node":1,"message":`+second+`}
		< {"op":"return"}
		> {"op":"tick","node":1}
		< {"op":"send","message":`+first+`}
		< {"op":"send","message":`+second+`}
		< {"op":"return"}`)
}

func TestZeroAndRejectionAreExplicit(t *testing.T) {
	play(t, "raft", echoNodes, startNode+`
		> {"op":"propose","node":1,"data":"AA=="}
		< {"op":"random","bound":10}
		> {"op":"return","value":0}
		< {"op":"sync","token":0}
		< {"op":"return","value":null}`)
}

func TestWrongProjectIsReported(t *testing.T) {
	defer wantPanic(t, `the tests are for "rpc"`)
	play(t, "rpc", echoNodes, startNode)
}

func TestNilNodeIsReported(t *testing.T) {
	defer wantPanic(t, "Start returned nil")
	play(t, "raft", func(c *connection) { serveRaft(c, func(uint64, Stored, Host) Node { return nil }) }, startNode)
}

type echoServer struct{}

func (echoServer) Receive(host ServerHost, client uint32, message string) {
	host.Write(Record{"set", &message}, Record{"deleted", nil})
	host.Send(client, message)
}

func TestEmptyDiffersFromAbsent(t *testing.T) {
	play(t, "rpc", func(c *connection) { serveRPC(c, nil, func(Disk) Server { return echoServer{} }) }, `
		> {"op":"start_server","node":1,"disk":{}}
		< {"op":"return"}
		> {"op":"receive","node":1,"client":0,"message":""}
		< {"op":"write","records":[["set",""],["deleted",null]]}
		< {"client":0,"message":"","op":"send"}
		< {"op":"return"}`)
}

func TestBinaryMessageIsReported(t *testing.T) {
	defer wantPanic(t, "not valid UTF-8")
	clientHost{}.Send("\xff")
}
