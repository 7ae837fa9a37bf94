// The operations, and a closed loop that measures one of them.

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"
)

type operation func(ctx context.Context, target store) error

const largeOnePhase = "large-one-phase-transaction"

var value = bytes.Repeat([]byte{'v'}, valueBytes)

var operations = map[string]operation{
	"put": func(ctx context.Context, target store) error {
		return target.put(ctx, key(rand.IntN(putKeys)), value)
	},
	"get": func(ctx context.Context, target store) error {
		return target.get(ctx, key(rand.IntN(preloadedKeys)))
	},
	// No other operation writes this key, which need not exist.
	"get-other": func(ctx context.Context, target store) error {
		if err := target.get(ctx, []byte("other")); err != errMissing {
			return err
		}
		return nil
	},
	"scan": func(ctx context.Context, target store) error {
		first := rand.IntN(preloadedKeys - scannedPairs)
		found, err := target.scan(ctx, key(first), key(first+scannedPairs))
		if err == nil && found != scannedPairs {
			err = fmt.Errorf("a scan returned %d pairs instead of %d", found, scannedPairs)
		}
		return err
	},
	"transaction":       transactionAmong(preloadedKeys),
	"hot-transaction":   transactionAmong(hotKeys),
	"batch-put":         putNewRows,
	"large-transaction": putNewRows,

	largeOnePhase: putNewRows,
}

// putNewRows writes random bytes to adjacent new keys under a random prefix.
func putNewRows(ctx context.Context, target store) error {
	random := make([]byte, rowsPerBatch*rowBytes)
	for at := 0; at < len(random); at += 8 {
		binary.LittleEndian.PutUint64(random[at:], rand.Uint64())
	}
	keys, prefix := make([][]byte, rowsPerBatch), rand.Uint64()
	for row := range keys {
		keys[row] = fmt.Appendf(nil, "rows/%016x/%03d", prefix, row)
	}
	return target.putAll(ctx, keys, slices.Collect(slices.Chunk(random, rowBytes)))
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
	P50Millis           float64 `json:"p50_millis"`
	P99Millis           float64 `json:"p99_millis"`
	GapMillis           float64 `json:"gap_millis"`
	Fairness            float64 `json:"fairness"`
	Errors              int     `json:"errors"`
	AllOperations       int     `json:"all_operations"`
}

// A tally is the result of one client.
type tally struct {
	latencies  []time.Duration
	ends       []time.Time
	unmeasured int
	errors     int
	firstError error
}

func (t *tally) succeed(due, done time.Time) {
	t.latencies = append(t.latencies, done.Sub(due))
	t.ends = append(t.ends, done)
}

func (t *tally) fail(err error) {
	t.errors++
	t.firstError = cmp.Or(t.firstError, err)
}

// patience bounds the operations that are in flight at the end, so that a hung server fails the run.
const patience = 30 * time.Second

func measure(target store, work operation, clients int, warmUp, measured, pause time.Duration) phase {
	start := time.Now().Add(warmUp)
	end := start.Add(measured)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	// A deadline would travel with each request, and cost both sides time.
	defer time.AfterFunc(warmUp+measured+patience, cancel).Stop()
	tallies := make([]tally, clients)
	var running sync.WaitGroup
	for client := range tallies {
		running.Go(func() { tallies[client] = runClient(ctx, target, work, start, end, pause) })
	}
	running.Wait()
	return summarise(tallies, start, end)
}

// runClient counts the operations that end between start and end.
func runClient(ctx context.Context, target store, work operation, start, end time.Time, pause time.Duration) tally {
	var result tally
	for sent := time.Now(); sent.Before(end); sent = time.Now() {
		err := work(ctx, target)
		done := time.Now()
		switch {
		case err != nil:
			result.fail(err)
		case !done.Before(start) && done.Before(end):
			result.succeed(sent, done)
		default:
			result.unmeasured++
		}
		time.Sleep(pause)
	}
	return result
}

func summarise(tallies []tally, start, end time.Time) phase {
	var result phase
	var latencies []time.Duration
	ends, fewest, most := []time.Time{start, end}, math.MaxInt, 1
	for _, client := range tallies {
		latencies, ends = append(latencies, client.latencies...), append(ends, client.ends...)
		fewest, most = min(fewest, len(client.ends)), max(most, len(client.ends))
		if result.Errors == 0 && client.firstError != nil {
			fmt.Fprintln(os.Stderr, "errors, such as:", client.firstError)
		}
		result.Errors += client.errors
		result.AllOperations += len(client.ends) + client.unmeasured
	}
	result.OperationsPerSecond = float64(len(latencies)) / end.Sub(start).Seconds()
	result.Fairness = float64(fewest) / float64(most)
	if len(latencies) > 0 {
		slices.Sort(latencies)
		result.P50Millis = millis(latencies[len(latencies)/2])
		result.P99Millis = millis(latencies[len(latencies)*99/100])
	}
	slices.SortFunc(ends, time.Time.Compare)
	for previous, done := range ends[1:] {
		result.GapMillis = max(result.GapMillis, millis(done.Sub(ends[previous])))
	}
	return result
}

func millis(duration time.Duration) float64 { return duration.Seconds() * 1000 }
