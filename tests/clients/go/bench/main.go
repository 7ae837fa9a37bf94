// The load generator of `make bench-etcd`, `bench-txn` and `bench-faults` for the official Go clients of TiKV and etcd.
//
// One run measures one operation on one system, and prints the result as JSON. The benchmarks load the keys first.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pingcap/log"
)

// The keys and values, as in tests/bench/src/common/connection.rs.
const (
	preloadedKeys = 10_000
	putKeys       = 100_000
	hotKeys       = 4
	scannedPairs  = 100
	valueBytes    = 128
	rowsPerBatch  = 100
	rowBytes      = 1000
)

// A store is a system under test, through its official client with default settings.
type store interface {
	put(ctx context.Context, key, value []byte) error
	// get fails if the key is missing.
	get(ctx context.Context, key []byte) error
	// scan returns the number of pairs in [start, end).
	scan(ctx context.Context, start, end []byte) (int, error)
	// readAndWrite replaces the value if the key is unchanged since the read. It returns false after a conflict.
	readAndWrite(ctx context.Context, key, value []byte) (bool, error)
	// putAll writes the pairs in one transaction or, with a raw client, in one batch.
	putAll(ctx context.Context, keys, values [][]byte) error
}

func main() {
	system := flag.String("system", "tinykv", "tinykv, etcd, or pd for calls to the leading scheduler")
	endpoints := flag.String("endpoints", "127.0.0.1:2379", "the schedulers or the etcd members, separated by commas")
	name := flag.String("operation", "put", "put, get, get-other, scan, batch-put, transaction, hot-transaction, large-transaction or "+largeOnePhase+";\n"+
		"for etcd also many-watches, watch-deletion, watch-large-values or watch-outage; for pd, timestamp or store-heartbeat")
	clients := flag.Int("clients", 1, "concurrent clients, each with one operation in flight")
	warmUp := flag.Duration("warm-up", 700*time.Millisecond, "how long to run before measuring")
	measured := flag.Duration("measure", 3*time.Second, "how long to measure")
	pause := flag.Duration("pause", 0, "how long a client waits between its operations")
	rate := flag.Int("rate", 0, "start so many operations per second until standard input is closed")
	timeout := flag.Duration("timeout", 500*time.Millisecond, "with -rate: when to retry an operation")
	flag.Parse()
	loop := func(target store, work operation) phase {
		if *rate > 0 {
			return measureAtRate(target, work, *rate, *warmUp, *timeout)
		}
		return measure(target, work, *clients, *warmUp, *measured, *pause)
	}
	if err := run(*system, strings.Split(*endpoints, ","), *name, loop); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(system string, endpoints []string, name string, loop func(store, operation) phase) error {
	// client-go logs to standard output, which is for the result.
	logger, properties, err := log.InitLoggerWithWriteSyncer(&log.Config{Level: "error"}, os.Stderr, os.Stderr)
	if err != nil {
		return err
	}
	log.ReplaceGlobals(logger, properties)
	if play, isScenario := scenarios[name]; isScenario && system == "etcd" {
		return runScenario(play, endpoints)
	}
	work, isKnown := operations[name]
	if system == "pd" {
		isKnown = name == "timestamp" || name == "store-heartbeat"
	}
	if !isKnown {
		return fmt.Errorf("unknown operation %q; see -help", name)
	}
	var target store
	switch system {
	case "tinykv":
		target, err = connectTinyKV(endpoints, name)
	case "etcd":
		target, err = connectEtcd(endpoints)
	case "pd":
		work, err = connectPD(endpoints[0], name)
	default:
		err = fmt.Errorf("unknown system %q; see -help", system)
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(loop(target, work))
}
