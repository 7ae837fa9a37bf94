// The operations, and a closed loop that measures one of them.

package main

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

type operation func(ctx context.Context, target store) error

var value = bytes.Repeat([]byte{'v'}, valueBytes)

var operations = map[string]operation{
	"put": func(ctx context.Context, target store) error {
		return target.put(ctx, key(rand.IntN(putKeys)), value)
	},
	"get": func(ctx context.Context, target store) error {
		return target.get(ctx, key(rand.IntN(preloadedKeys)))
	},
	"scan": func(ctx context.Context, target store) error {
		first := rand.IntN(preloadedKeys - scannedPairs)
		found, err := target.scan(ctx, key(first), key(first+scannedPairs))
		if err == nil && found != scannedPairs {
			err = fmt.Errorf("a scan returned %d pairs instead of %d", found, scannedPairs)
		}
		return err
	},
	"transaction":     transactionAmong(preloadedKeys),
	"hot-transaction": transactionAmong(hotKeys),
}

func key(number int) []byte { return fmt.Appendf(nil, "bench/%010d", number) }

// transactionAmong reads and writes one of so many keys, and retries at once after a conflict.
func transactionAmong(keys int) operation {
	return func(ctx context.Context, target store) error {
		chosen := key(rand.IntN(keys))
		for {
			if isCommitted, err := target.readAndWrite(ctx, chosen, value); isCommitted || err != nil {
				return err
			}
		}
	}
}

// A phase is the result of a run, as `Phase` in tests/bench/src/common/load.rs.
type phase struct {
	OperationsPerSecond float64 `json:"operations_per_second"`
	P50Micros           int64   `json:"p50_micros"`
	P99Micros           int64   `json:"p99_micros"`
	Errors              int     `json:"errors"`
	FirstError          string  `json:"first_error,omitempty"`
	Fewest              int     `json:"fewest"`
	Most                int     `json:"most"`
}

// A tally is the result of one client.
type tally struct {
	latencies  []time.Duration
	errors     int
	firstError error
}

// patience bounds the operations that are in flight at the end, so that a hung server fails the run.
const patience = 30 * time.Second

func measure(target store, work operation, clients int, warmUp, measured time.Duration) phase {
	start := time.Now().Add(warmUp)
	end := start.Add(measured)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	// A deadline would travel with each request, and cost both sides time.
	defer time.AfterFunc(warmUp+measured+patience, cancel).Stop()
	tallies := make([]tally, clients)
	var running sync.WaitGroup
	for client := range tallies {
		running.Go(func() { tallies[client] = runClient(ctx, target, work, start, end) })
	}
	running.Wait()
	return summarise(tallies, measured)
}

// runClient counts the operations that end between start and end.
func runClient(ctx context.Context, target store, work operation, start, end time.Time) tally {
	var result tally
	for sent := time.Now(); sent.Before(end); sent = time.Now() {
		err := work(ctx, target)
		done := time.Now()
		switch {
		case err != nil:
			if result.errors++; result.firstError == nil {
				result.firstError = err
			}
		case !done.Before(start) && done.Before(end):
			result.latencies = append(result.latencies, done.Sub(sent))
		}
	}
	return result
}

func summarise(tallies []tally, measured time.Duration) phase {
	result := phase{Fewest: math.MaxInt}
	var latencies []time.Duration
	for _, client := range tallies {
		latencies = append(latencies, client.latencies...)
		result.Fewest = min(result.Fewest, len(client.latencies))
		result.Most = max(result.Most, len(client.latencies))
		result.Errors += client.errors
		if result.FirstError == "" && client.firstError != nil {
			result.FirstError = client.firstError.Error()
		}
	}
	result.OperationsPerSecond = float64(len(latencies)) / measured.Seconds()
	if len(latencies) > 0 {
		slices.Sort(latencies)
		result.P50Micros = latencies[len(latencies)/2].Microseconds()
		result.P99Micros = latencies[len(latencies)*99/100].Microseconds()
	}
	return result
}
