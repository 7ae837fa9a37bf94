// Package tinykv is the interface between your code and the tests.
//
// For the RPC project, read rpc.go. You implement [Client] and [Server], and docs/lab/design/rpc-spec.md specifies
// their behaviour.
//
// For the Raft project, read raft.go and messages.go. You implement [Node], and docs/lab/design/raft-spec.md specifies
// its behaviour.
//
// The tests call one method at a time, and no method blocks. Your code acts on its surroundings through a host:
//
//	         Tick, Receive, Synced, Propose, ...
//	tests ----------------------------------------> your Node
//	Host  <----------------------------------------
//	         Send, Write, Sync, Apply, ...
//
// The arguments of a call are yours to keep, including the host. A host copies its arguments before it returns.
//
// The other files implement docs/lab/design/protocol.md. You need not read them.
package tinykv
