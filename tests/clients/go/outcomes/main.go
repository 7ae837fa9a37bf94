// Tests the section "Official clients" of docs/use/guarantees.md: what each client returns if a write's outcome is
// unknown, and what is stored afterwards.
//
// Each client has a small program that takes CALL KEY KEY, changes the value "old" to "mine", and prints the result. It
// reaches the cluster through a proxy, which injects a fault at the deciding request.
//
// The arguments and the environment are those of ../main.go. Also, BUILT is the directory of the built clients, and
// PREPARED lists their names.
package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

type call struct {
	name   string
	method string // the RPC that decides its outcome
	api    string // the command of tinykv-ctl that reads its keys
	keys   int
}

var (
	commit   = call{"commit", "KvCommit", "txn", 2}
	rollback = call{"rollback", "KvCommit", "txn", 2} // a commit, and a rollback if it fails
	onePhase = call{"one-phase", "KvPrewrite", "txn", 1}
	async    = call{"async", "KvPrewrite", "txn", 1}
	put      = call{"put", "RawPut", "raw", 1}
	batchPut = call{"batch-put", "RawBatchPut", "raw", 1}
	swap     = call{"swap", "RawCompareAndSwap", "raw", 1}
	etcdPut  = call{name: "etcd-put", method: "Put"}
)

type fault string

const (
	noQuorum    fault = "no quorum"         // the followers are paused until the call returns
	oneLost     fault = "one response lost" // the first attempt is applied
	overwritten fault = "lost, overwritten" // the same, and another client writes "later" before the second attempt
	allLost     fault = "all responses lost"
	late        fault = "late request" // the first attempt arrives after the call has returned and "later" is written
	cutOff      fault = "cut off"      // neither the first attempt nor any later request arrives
	noLookup    fault = "no lookup"    // the responses about the second key's region are lost
)

type sending string

const (
	once     sending = "sent once"
	repeated sending = "possibly resent"
)

type check struct {
	clients        string
	call           call
	fault          fault
	sending        sending
	result, stored string // regular expressions
}

const atomic = "mine mine|old old"

var checks = []check{
	{"go older_go rust python java", commit, oneLost, repeated, "ok", "mine mine"},
	{"go older_go", commit, allLost, repeated, "undetermined", "mine mine"},
	{"go older_go", commit, noQuorum, repeated, "undetermined", atomic},
	{"rust python java", commit, allLost, repeated, "error: .*", "mine mine"},
	{"rust python java", commit, noQuorum, repeated, "error: .*", atomic},
	{"go older_go", commit, cutOff, repeated, "undetermined", "old old"},
	{"java", commit, cutOff, repeated, "error: .*", "old old"},
	{"go older_go java", commit, noLookup, repeated, "error: .*", "old old"},
	// client-rust skips the keys whose regions it fails to look up.
	{"rust python", commit, cutOff, repeated, "ok", "old old"},
	{"rust python", commit, noLookup, repeated, "ok", "mine old"},
	{"rust", batchPut, cutOff, repeated, "ok", "old"},
	{"rust python", rollback, allLost, repeated, "key error: .*cannot be rolled back.*", "mine old"},
	{"go older_go rust", onePhase, overwritten, repeated, "ok", "later"},
	{"go older_go rust", async, overwritten, repeated, "ok", "later"},
	{"go older_go", onePhase, noQuorum, repeated, "undetermined", "mine|old"},
	{"go older_go", async, allLost, repeated, "undetermined", "mine"},

	{"go older_go rust python java", put, overwritten, repeated, "ok", "mine"},
	{"go older_go rust python java", put, late, repeated, "ok", "mine"},
	{"rust python java", put, cutOff, repeated, "error: .*", "old"},
	{"go older_go rust", swap, noQuorum, once, "error: .*result undetermined.*", "mine|old"},
	{"java", swap, noQuorum, once, "error: .*result undetermined.*raft_entry_too_large.*", "mine|old"},
	{"go older_go rust java", swap, oneLost, repeated, "mismatch: mine", "mine"},
	{"go older_go rust java", swap, overwritten, repeated, "mismatch: later", "later"},
	{"go older_go rust java", swap, allLost, repeated, "error: .*", "mine"},

	{"go rust", etcdPut, oneLost, once, "error: .*lost by the proxy.*", ""},
	{"go rust", etcdPut, noQuorum, once, "error: .*etcdserver: request timed out.*", ""},
}

func main() {
	built := os.Getenv("BUILT")
	callers := map[string][]string{
		"go":       {built + "/client-go", "--call"},
		"older_go": {built + "/client-go-2.0.4", "--call"},
		"rust":     {built + "/rust/debug/call"},
		"python":   {built + "/python/bin/python", "-B", "tests/clients/python/call.py"},
		"java":     {"java", "-cp", built + "/java:" + built + "/java/*", "Call"},
	}
	prepared, code := strings.Fields(os.Getenv("PREPARED")), 0
	for _, check := range checks {
		for client := range strings.FieldsSeq(check.clients) {
			name := fmt.Sprintf("outcome in %s: %s, %s", client, check.call.name, check.fault)
			selects := func(word string) bool { return strings.Contains(name, word) }
			if !slices.Contains(prepared, client) || len(os.Args) > 1 && !slices.ContainsFunc(os.Args[1:], selects) {
				continue
			}
			begin, outcome := time.Now(), "ok"
			if err := attempt(check, callers[client]); err != nil {
				outcome, code = "FAILED: "+err.Error(), 1
			}
			fmt.Printf("%-53s %6.2f s  %s\n", name, time.Since(begin).Seconds(), outcome)
		}
	}
	os.Exit(code)
}

var setUp = sync.OnceValues(func() ([]member, error) {
	if _, err := control("region", "split", "--txn", prefix+"b"); err != nil {
		return nil, err
	}
	return findMembers()
})

var prefix = fmt.Sprintf("outcome-%d/", time.Now().UnixNano())

func attempt(check check, caller []string) error {
	members, err := setUp()
	if err != nil {
		return err
	}
	// A leader without a lease rejects a request before it proposes anything, so a trial can miss.
	for range 8 {
		id := fmt.Sprint(time.Now().UnixNano())
		t := trial{check: check, members: members, keys: [2]string{prefix + "a" + id, prefix + "b" + id}}
		if err = t.run(caller); !errors.Is(err, errMissed) {
			break
		}
	}
	return err
}
