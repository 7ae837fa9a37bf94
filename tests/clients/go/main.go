// Every kind of transaction of the official Go client, and etcd's Go client at the schedulers, against a cluster that runs.
//
// Each check prints a line: its name, and "ok" or what went wrong. ../run.sh starts the cluster and says here where it is:
//
//	SCHEDULER   host:port of a scheduler
//	SCHEDULERS_AT  those of all, separated by commas
//	TINYKV_CTL  the program tinykv-ctl
//	CLIENT_LOG  the file that the client logs to
//	CLUSTER     the script that kills and starts stores (scripts/cluster.sh); its own settings are in the environment, too
//
// Arguments are words that a check's name must contain one of; none = all checks run.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/txnkv"
)

// A check gets a prefix that no other one uses for its keys.
type check struct {
	name string
	run  func(ctx context.Context, c *client, prefix string) error
}

var checks = []check{
	{"optimistic transactions", optimistic},
	{"pessimistic transactions", pessimistic},
	{"one-phase commit", onePhaseCommit},
	{"async commit", asyncCommit},
	{"write conflicts", conflicts},
	{"inserts of existing keys", inserts},
	{"20,000 keys in one transaction", manyKeys},
	{"forward and reverse scans across regions", scans},
	{"waiting for locks", waiting},
	{"deadlocks", deadlocks},
	{"heartbeats of a long transaction", heartbeats},
	{"locks of a crashed client", abandonedLocks},
	{"unfinished commit of a crashed client", abandonedCommit},
	{"delete range", deleteRange},
	{"leader transfers and a killed store", faults},
	{"garbage collection", collectGarbage},
	{"unsafe destroy range", unsafeDestroyRange},
	{"etcd: owner election and failover", withEtcd(owners)},
	{"etcd: mutexes", withEtcd(mutexes)},
	{"etcd: watches", withEtcd(watches)},
}

const patience = 2 * time.Minute

func main() {
	logger, properties, err := log.InitLogger(&log.Config{Level: "info", File: log.FileLogConfig{Filename: os.Getenv("CLIENT_LOG")}})
	if err != nil {
		fmt.Printf("%s: cannot set up logging: %v\n", clientName, err)
		os.Exit(1)
	}
	log.ReplaceGlobals(logger, properties)
	store, err := txnkv.NewClient([]string{os.Getenv("SCHEDULER")})
	if err != nil {
		fmt.Printf("%s: cannot connect: %v\n", clientName, err)
		os.Exit(1)
	}
	c := &client{store}
	if len(os.Args) == 4 && os.Args[1] == dieAfter {
		die(c, os.Args[2], os.Args[3])
	}
	if len(os.Args) == 5 && os.Args[1] == "--call" {
		fmt.Println(c.describeCall(os.Args[2], os.Args[3], os.Args[4]))
		return
	}
	failed := 0
	for i, check := range checks {
		if !wanted(check.name) {
			continue
		}
		begin := time.Now()
		outcome := "ok"
		if err := attempt(check, c, fmt.Sprintf("go-%02d-%d/", i, begin.UnixNano())); err != nil {
			failed++
			outcome = "FAILED: " + err.Error()
		}
		fmt.Printf("%s  %-42s %6.2f s  %s\n", clientName, check.name, time.Since(begin).Seconds(), outcome)
	}
	if failed > 0 {
		os.Exit(1)
	}
}

func attempt(check check, c *client, prefix string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fmt.Errorf("the client panicked: %v", panicked)
		}
	}()
	return check.run(ctx, c, prefix)
}

func wanted(name string) bool {
	for _, word := range os.Args[1:] {
		if strings.Contains(name, word) {
			return true
		}
	}
	return len(os.Args) == 1
}
