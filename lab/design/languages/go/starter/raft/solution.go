// Package raft is your Raft node. Start with docs/lab/design/raft.md and go.md, and add files and types as you see fit.
package raft

import "lab/tinykv"

// node implements [tinykv.Node]; tinykv/raft.go describes each method.
type node struct{}

var _ tinykv.Node = (*node)(nil)

// Start starts or restarts the node with this id from the contents of its disk.
func Start(id uint64, stored tinykv.Stored, host tinykv.Host) tinykv.Node {
	panic("not implemented: Start (milestone 1)")
}

func (n *node) Tick(host tinykv.Host) {
	panic("not implemented: Tick (milestone 1)")
}

func (n *node) Receive(host tinykv.Host, message tinykv.Message) {
	panic("not implemented: Receive (milestone 1)")
}

func (n *node) Synced(host tinykv.Host, token uint64) {
	panic("not implemented: Synced (milestone 1)")
}

func (n *node) Propose(host tinykv.Host, data []byte) (index uint64, ok bool) {
	panic("not implemented: Propose (milestone 2)")
}

func (n *node) Compact(host tinykv.Host) {
	panic("not implemented: Compact (milestone 4)")
}

func (n *node) TransferLeader(host tinykv.Host, target uint64) {
	panic("not implemented: TransferLeader (milestone 5)")
}

func (n *node) ProposeConfChange(host tinykv.Host, change tinykv.ConfChange) (index uint64, ok bool) {
	panic("not implemented: ProposeConfChange (milestone 6)")
}

func (n *node) Read(host tinykv.Host, context []byte) {
	panic("not implemented: Read (milestone 7)")
}
