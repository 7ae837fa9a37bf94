package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// Runs a check with etcd's client, on the addresses of all schedulers.
func withEtcd(run func(ctx context.Context, etcd *clientv3.Client, prefix string) error) func(context.Context, *client, string) error {
	return func(ctx context.Context, _ *client, prefix string) error {
		endpoints := strings.Split(os.Getenv("SCHEDULERS_AT"), ",")
		etcd, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 10 * time.Second})
		if err != nil {
			return err
		}
		defer etcd.Close()
		return run(ctx, etcd, prefix)
	}
}

// Somebody who wants to be the owner, as a SQL layer does for its schema changes.
type candidate struct {
	session  *concurrency.Session
	election *concurrency.Election
	// What became of his candidature.
	elected chan error
}

func stand(ctx context.Context, etcd *clientv3.Client, prefix, name string) (*candidate, error) {
	session, err := concurrency.NewSession(etcd, concurrency.WithTTL(2), concurrency.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	c := &candidate{session, concurrency.NewElection(session, prefix+"owner"), make(chan error, 1)}
	go func() { c.elected <- c.election.Campaign(ctx, name) }()
	return c, nil
}

// Fails unless this is the owner, for everybody who asks.
func (c *candidate) expectOwner(ctx context.Context, name string) error {
	answer, err := c.election.Leader(ctx)
	if err == nil && string(answer.Kvs[0].Value) != name {
		err = fmt.Errorf("the owner is %s, expected %s", answer.Kvs[0].Value, name)
	}
	return err
}

func owners(ctx context.Context, etcd *clientv3.Client, p string) error {
	var candidates []*candidate
	for _, name := range []string{"first", "second", "third"} {
		c, err := stand(ctx, etcd, p, name)
		if err != nil {
			return err
		}
		candidates = append(candidates, c)
		// They come one after another: each has its key before the next one begins.
		for int(count(ctx, etcd, p+"owner/")) < len(candidates) {
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	first, second, third := candidates[0], candidates[1], candidates[2]
	if err := <-first.elected; err != nil {
		return err
	}
	if err := third.expectOwner(ctx, "first"); err != nil {
		return err
	}
	// He leaves in order.
	if err := first.election.Resign(ctx); err != nil {
		return err
	}
	if err := <-second.elected; err != nil {
		return err
	}
	// He dies: nobody renews his lease.
	second.session.Orphan()
	if err := <-third.elected; err != nil {
		return err
	}
	if err := first.expectOwner(ctx, "third"); err != nil {
		return err
	}
	return third.session.Close()
}

func count(ctx context.Context, etcd *clientv3.Client, prefix string) int64 {
	answer, err := etcd.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0
	}
	return answer.Count
}

func mutexes(ctx context.Context, etcd *clientv3.Client, p string) error {
	const clients, rounds = 4, 25
	done := make(chan error, clients)
	add := func() error {
		session, err := concurrency.NewSession(etcd)
		if err != nil {
			return err
		}
		defer session.Close()
		mutex := concurrency.NewMutex(session, p+"lock")
		for range rounds {
			if err := mutex.Lock(ctx); err != nil {
				return err
			}
			// Not safe without the lock.
			answer, err := etcd.Get(ctx, p+"sum")
			if err != nil {
				return err
			}
			sum := 0
			if len(answer.Kvs) > 0 {
				sum, _ = strconv.Atoi(string(answer.Kvs[0].Value))
			}
			if _, err := etcd.Put(ctx, p+"sum", strconv.Itoa(sum+1)); err != nil {
				return err
			}
			if err := mutex.Unlock(ctx); err != nil {
				return err
			}
		}
		return nil
	}
	for range clients {
		go func() { done <- add() }()
	}
	for range clients {
		if err := <-done; err != nil {
			return err
		}
	}
	answer, err := etcd.Get(ctx, p+"sum")
	if err == nil && string(answer.Kvs[0].Value) != strconv.Itoa(clients*rounds) {
		err = fmt.Errorf("the sum is %s, expected %d", answer.Kvs[0].Value, clients*rounds)
	}
	return err
}

func watches(ctx context.Context, etcd *clientv3.Client, p string) error {
	begin, err := etcd.Put(ctx, p+"a", "1")
	if err != nil {
		return err
	}
	now := etcd.Watch(ctx, p, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
	if answer := <-now; !answer.Created {
		return fmt.Errorf("expected the watch to be created, got %v", answer)
	}
	if _, err := etcd.Put(ctx, p+"a", "2"); err != nil {
		return err
	}
	if _, err := etcd.Delete(ctx, p+"a"); err != nil {
		return err
	}
	before := etcd.Watch(ctx, p, clientv3.WithPrefix(), clientv3.WithRev(begin.Header.Revision))
	for name, expected := range map[string]struct {
		events clientv3.WatchChan
		text   string
	}{"now": {now, "PUT 2 (1), DELETE  (2), "}, "before": {before, "PUT 1 (), PUT 2 (), DELETE  (), "}} {
		text := ""
		for len(text) < len(expected.text) {
			answer := <-expected.events
			if err := answer.Err(); err != nil {
				return err
			}
			for _, event := range answer.Events {
				previous := ""
				if event.PrevKv != nil {
					previous = string(event.PrevKv.Value)
				}
				text += fmt.Sprintf("%s %s (%s), ", event.Type, event.Kv.Value, previous)
			}
		}
		if text != expected.text {
			return fmt.Errorf("the watch %q delivered %q, expected %q", name, text, expected.text)
		}
	}
	last, err := etcd.Get(ctx, p+"a")
	if err != nil {
		return err
	}
	if _, err := etcd.Compact(ctx, last.Header.Revision); err != nil {
		return err
	}
	compacted := <-etcd.Watch(ctx, p, clientv3.WithPrefix(), clientv3.WithRev(begin.Header.Revision))
	if !errors.Is(compacted.Err(), rpctypes.ErrCompacted) {
		return fmt.Errorf("expected ErrCompacted for a watch from a compacted revision, got %v", compacted)
	}
	return nil
}
