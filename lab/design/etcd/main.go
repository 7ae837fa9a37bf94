// Command etcd puts etcd's Raft library behind the interface of the Raft design project.
//
// The adapter translates, and does what the library leaves to its owner. It must not implement a rule of Raft that the
// library lacks. docs/contribute/maintaining.md#etcds-raft-library lists all that it does, and the results.
package main

import (
	"crypto/rand"
	"flag"
	"io"
	"log"

	"go.etcd.io/raft/v3"

	"lab/tinykv"
)

var (
	preVote   = flag.Bool("pre-vote", false, "use pre-vote")
	sendEarly = flag.Bool("send-early", false, "send messages before the term and vote are durable")
	verbose   = flag.Bool("verbose", false, "print the library's log")
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	if !*verbose {
		log.SetOutput(io.Discard)
	}
	tinykv.ServeRaft(start)
}

func start(id uint64, stored tinykv.Stored, host tinykv.Host) tinykv.Node {
	rand.Reader = seededReader{host} // all nodes have the same host
	storage := newStorage(stored, host)
	raw, err := raft.NewRawNode(&raft.Config{
		ID:                        swapID(id),
		ElectionTick:              tinykv.ElectionTicks,
		HeartbeatTick:             tinykv.HeartbeatTicks,
		Storage:                   storage,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             1 << 20,
		MaxInflightMsgs:           512,
		CheckQuorum:               true,
		PreVote:                   *preVote,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    &raft.DefaultLogger{Logger: log.Default()},
	})
	check(err)
	n := &node{id: swapID(id), raw: raw, storage: storage}
	n.work(host)
	return n
}

// seededReader replaces the source of crypto/rand, from which the library draws its election timeouts.
type seededReader struct{ host tinykv.Host }

func (r seededReader) Read(bytes []byte) (int, error) {
	for i := range bytes {
		bytes[i] = byte(r.host.Random(256))
	}
	return len(bytes), nil
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
