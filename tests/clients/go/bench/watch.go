// The watch scenarios of the part `api` of `make bench-etcd`. Each runs once, on new servers.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A scenario returns the number of events that its watcher missed or received incomplete.
type scenario func(ctx context.Context, target etcd) (missed int, err error)

var scenarios = map[string]scenario{
	"many-watches":       manyWatches,
	"watch-deletion":     watchDeletion,
	"watch-large-values": watchLargeValues,
	"watch-outage":       watchOutage,
}

// runScenario prints a phase whose errors are the missed events.
func runScenario(play scenario, endpoints []string) error {
	// The timeout fails a run whose server hangs.
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	target, err := connectEtcd(endpoints)
	if err != nil {
		return err
	}
	missed, err := play(ctx, target)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(phase{Errors: missed})
}

// manyWatches creates single-key watches, which share a stream because they share a context.
func manyWatches(ctx context.Context, target etcd) (int, error) {
	for number := range 20_000 {
		if _, err := target.watch(ctx, string(key(number))); err != nil {
			return 0, err
		}
	}
	return 0, yield()
}

// watchDeletion deletes many small keys in one request, while two clients put another key every 20 ms.
func watchDeletion(ctx context.Context, target etcd) (int, error) {
	const count, batch = 150_000, 125
	for first := 0; first < count; first += batch {
		keys := make([][]byte, batch)
		for row := range keys {
			keys[row] = fmt.Appendf(nil, "k/%06d", first+row)
		}
		if err := target.putAll(ctx, keys, slices.Repeat([][]byte{value[:10]}, batch)); err != nil {
			return 0, err
		}
	}
	return target.watchPrevious(ctx, count, func() error {
		// These writers run until the program ends. Their puts may time out during the deletion.
		for range 2 {
			go func() {
				for range time.Tick(20 * time.Millisecond) {
					_ = target.put(ctx, []byte("other"), value)
				}
			}()
		}
		_, err := target.client.Delete(ctx, "k/", clientv3.WithPrefix())
		return err
	})
}

// watchLargeValues has two writers, each of which updates its own key with 100 KB.
func watchLargeValues(ctx context.Context, target etcd) (int, error) {
	const count = 1500
	keys, large := [][]byte{[]byte("k/0"), []byte("k/1")}, make([]byte, 100_000)
	for at := range large {
		large[at] = byte(rand.Uint32())
	}
	if err := target.putAll(ctx, keys, [][]byte{large, large}); err != nil {
		return 0, err
	}
	return target.watchPrevious(ctx, count, func() error {
		var writers sync.WaitGroup
		failures := make([]error, len(keys))
		for writer, key := range keys {
			writers.Go(func() {
				for done := 0; done < count/len(keys) && failures[writer] == nil; done++ {
					failures[writer] = target.put(ctx, key, large)
				}
			})
		}
		writers.Wait()
		return errors.Join(failures...)
	})
}

// watchOutage watches a key without WithRequireLeader, lets the benchmark cause an outage, and then puts the key.
func watchOutage(ctx context.Context, target etcd) (int, error) {
	responses, err := target.watch(ctx, "k")
	if err == nil {
		err = yield()
	}
	if err != nil {
		return 0, err
	}
	// retry exits unless a put succeeds, so its error is that of an earlier attempt.
	_ = retry(target, func(ctx context.Context, target store) error { return target.put(ctx, []byte("k"), value) }, time.Second)
	return missing(responses, 1, false), nil
}

// watch returns once the server has created the watch.
func (s etcd) watch(ctx context.Context, key string, options ...clientv3.OpOption) (clientv3.WatchChan, error) {
	responses := s.client.Watch(ctx, key, append(options, clientv3.WithCreatedNotify())...)
	if first := <-responses; !first.Created || first.Err() != nil {
		return nil, errors.Join(fmt.Errorf("cannot watch %s", key), first.Err(), ctx.Err())
	}
	return responses, nil
}

// watchPrevious watches the prefix k/ with prev_kv, on its own connection, while write causes count events.
// The watcher keeps up, because etcd's client reads the stream at once and buffers the responses.
func (s etcd) watchPrevious(ctx context.Context, count int, write func() error) (int, error) {
	watcher, err := connectEtcd(s.client.Endpoints())
	if err != nil {
		return 0, err
	}
	responses, err := watcher.watch(ctx, "k/", clientv3.WithPrefix(), clientv3.WithPrevKV())
	if err == nil {
		err = write()
	}
	if err != nil {
		return 0, err
	}
	return missing(responses, count, true), nil
}

// missing returns how many of the expected events do not arrive, or lack a prev_kv that they need.
func missing(responses clientv3.WatchChan, expected int, needsPrevious bool) (incomplete int) {
	for expected > 0 {
		select {
		case response, isOpen := <-responses:
			if !isOpen || response.Err() != nil {
				fmt.Fprintln(os.Stderr, "the watch has ended:", response.Err())
				return incomplete + expected
			}
			for _, event := range response.Events {
				expected--
				if needsPrevious && event.PrevKv == nil {
					incomplete++
				}
			}
		case <-time.After(patience):
			fmt.Fprintln(os.Stderr, "the watch has been silent for", patience)
			return incomplete + expected
		}
	}
	return incomplete
}

// yield prints an empty line, and waits until the benchmark closes standard input.
func yield() error {
	fmt.Println()
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}
