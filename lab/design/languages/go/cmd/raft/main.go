// Command raft connects your Raft node to the tester.
package main

import (
	"lab/raft"
	"lab/tinykv"
)

func main() {
	tinykv.ServeRaft(raft.Start)
}
