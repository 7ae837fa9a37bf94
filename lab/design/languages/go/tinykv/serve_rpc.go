package tinykv

import (
	"fmt"
	"unicode/utf8"
)

// ServeRPC runs clients and servers for the tester until standard input ends.
func ServeRPC(startClient StartClient, startServer StartServer) {
	run(func(c *connection) { serveRPC(c, startClient, startServer) })
}

// rpcCall has the fields of all calls.
type rpcCall struct {
	Op      string  `json:"op"`
	Node    uint64  `json:"node"`
	Disk    Disk    `json:"disk"`
	Command Command `json:"command"`
	Client  uint32  `json:"client"`
	Message string  `json:"message"`
}

func serveRPC(c *connection, startClient StartClient, startServer StartServer) {
	nodes := map[uint64]any{} // each is a Client or a Server
	serve(c, "rpc", func(call *rpcCall) any {
		switch node := nodes[call.Node]; call.Op {
		case "start_client":
			nodes[call.Node] = notNil("StartClient", startClient())
		case "start_server":
			nodes[call.Node] = notNil("StartServer", startServer(call.Disk))
		case "stop":
			delete(nodes, call.Node)
		case "submit":
			node.(Client).Submit(clientHost{c}, call.Command)
		case "tick":
			node.(Client).Tick(clientHost{c})
		case "receive":
			if server, ok := node.(Server); ok {
				server.Receive(serverHost{c}, call.Client, call.Message)
			} else {
				node.(Client).Receive(clientHost{c}, call.Message)
			}
		case "measure":
			return measure(node)
		default:
			panic(unknownCall(call.Op))
		}
		return nil
	})
}

type clientHost struct{ tester *connection }

func (h clientHost) Send(message string) {
	h.tester.write(map[string]any{"op": "send", "message": validUTF8(&message)})
}

func (h clientHost) Complete(result *string) {
	h.tester.write(map[string]any{"op": "complete", "result": validUTF8(result)})
}

type serverHost struct{ tester *connection }

func (h serverHost) Send(client uint32, message string) {
	h.tester.write(map[string]any{"op": "send", "client": client, "message": validUTF8(&message)})
}

func (h serverHost) Write(records ...Record) {
	pairs := make([][2]*string, len(records))
	for i, record := range records {
		pairs[i] = [2]*string{validUTF8(&record.Name), validUTF8(record.Contents)}
	}
	h.tester.write(map[string]any{"op": "write", "records": pairs})
}

// validUTF8 panics on a string that encoding/json would silently change.
func validUTF8(text *string) *string {
	if text != nil && !utf8.ValidString(*text) {
		panic(fmt.Sprintf("%.40q is not valid UTF-8; use a text format such as JSON", *text))
	}
	return text
}
