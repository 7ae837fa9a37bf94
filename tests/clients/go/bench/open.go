// An open loop: operations start on a schedule, however many are still in flight.

package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

const retryPause = 10 * time.Millisecond

// measureAtRate prints an empty line after the warm-up, and measures from then until standard input is closed.
// Latency counts from the scheduled time, and includes retries. Each operation that was retried counts as one error.
func measureAtRate(target store, work operation, rate int, warmUp, timeout time.Duration) phase {
	input, closed := context.WithCancel(context.Background())
	go func() {
		defer closed()
		// An error ends the input too.
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	start := time.Now().Add(warmUp)
	time.AfterFunc(warmUp, func() { fmt.Println() })
	var result tally
	var guard sync.Mutex
	var running sync.WaitGroup
	for due := time.Now(); input.Err() == nil; due = due.Add(time.Second / time.Duration(rate)) {
		time.Sleep(time.Until(due))
		running.Go(func() {
			err := retry(target, work, timeout)
			if done := time.Now(); !due.Before(start) {
				guard.Lock()
				defer guard.Unlock()
				result.succeed(due, done)
				if err != nil {
					result.fail(err)
				}
			}
		})
	}
	running.Wait()
	return summarise([]tally{result}, start, time.Now())
}

// retry repeats an operation until it succeeds, and returns the error of the last attempt that failed.
// Without the timeout, a put that etcd has forwarded to a dead leader would wait for seven seconds.
func retry(target store, work operation, timeout time.Duration) (last error) {
	for began := time.Now(); time.Since(began) < patience; time.Sleep(retryPause) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		err := work(ctx, target)
		cancel()
		if err == nil {
			return last
		}
		last = err
	}
	fmt.Fprintf(os.Stderr, "an operation kept failing for %v; lower RATE or raise TIMEOUT: %v\n", patience, last)
	os.Exit(1)
	return last
}
