//go:build !older

package main

// Keyspaces, pipelined transactions and shared locks, which client-go 2.0.4 does not have.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/pd/client/opt"
)

func init() {
	checks = append(checks,
		check{"keyspaces: transactions", transactionalKeyspaces},
		check{"keyspaces: raw keys", rawKeyspaces},
		check{"pipelined transactions", pipelined},
		check{"shared locks", sharedLocks},
	)
}

// Creates a keyspace with a new name.
func createKeyspace() (string, error) {
	name := fmt.Sprintf("k%d", time.Now().UnixNano())
	url := "http://" + os.Getenv("SCHEDULER") + "/pd/api/v2/keyspaces"
	response, err := http.Post(url, "application/json", strings.NewReader(fmt.Sprintf(`{"name": %q}`, name)))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("creating a keyspace: %s: %s", response.Status, body)
	}
	return name, err
}

// The same keys have different values in API V1 and in two keyspaces.
func transactionalKeyspaces(ctx context.Context, c *client, p string) error {
	clients := []*client{c}
	for range 2 {
		name, err := createKeyspace()
		if err != nil {
			return err
		}
		inKeyspace, err := txnkv.NewClient([]string{os.Getenv("SCHEDULER")},
			txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(name))
		if err != nil {
			return err
		}
		defer inKeyspace.Close()
		clients = append(clients, &client{inKeyspace})
	}
	for i, c := range clients {
		if err := c.put(ctx, p+"a", fmt.Sprint(i), p+"b", fmt.Sprint(i)); err != nil {
			return err
		}
	}
	for i, c := range clients {
		if err := expectLeft(c, p, fmt.Sprintf("a=%d b=%d", i, i)); err != nil {
			return err
		}
	}
	return nil
}

// Scans and range deletions without bounds stay inside their keyspace.
func rawKeyspaces(ctx context.Context, _ *client, _ string) error {
	var clients []*rawkv.Client
	for i := range 2 {
		name, err := createKeyspace()
		if err != nil {
			return err
		}
		// Regions are looked up with QueryRegion, as client-go's master does by default.
		raw, err := rawkv.NewClientWithOpts(ctx, []string{os.Getenv("SCHEDULER")},
			rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace(name),
			rawkv.WithPDOptions(opt.WithEnableRouterClient(true)))
		if err != nil {
			return err
		}
		defer raw.Close()
		if err := raw.Put(ctx, []byte("key"), []byte(fmt.Sprint(i))); err != nil {
			return err
		}
		clients = append(clients, raw)
	}
	expectAll := func(raw *rawkv.Client, expected string) error {
		keys, values, err := raw.Scan(ctx, nil, nil, 10)
		if found := fmt.Sprintf("%s %s", keys, values); err == nil && found != expected {
			err = fmt.Errorf("the keyspace has the keys and values %s, expected %s", found, expected)
		}
		return err
	}
	if err := expectAll(clients[0], "[key] [0]"); err != nil {
		return err
	}
	if err := clients[0].DeleteRange(ctx, nil, nil); err != nil {
		return err
	}
	return errors.Join(expectAll(clients[0], "[] []"), expectAll(clients[1], "[key] [1]"))
}

// A transaction reads what it has flushed to the stores, and others see that only after the commit.
func pipelined(ctx context.Context, c *client, p string) error {
	txn, err := c.Begin(tikv.WithPipelinedMemDB())
	if err != nil {
		return err
	}
	for _, pairs := range [][]string{{p + "a", "first", p + "b", "first"}, {p + "b", "second"}, {p + "c", "third"}} {
		if err := set(txn, pairs...); err != nil {
			return err
		}
		if _, err := txn.GetMemBuffer().Flush(true); err != nil {
			return err
		}
		if err := txn.GetMemBuffer().FlushWait(); err != nil {
			return err
		}
	}
	err = errors.Join(expect(ctx, txn, p+"a", "first"), expect(ctx, txn, p+"b", "second"), c.expect(ctx, p+"b", ""))
	if err != nil {
		return err
	}
	if err := txn.Commit(ctx); err != nil {
		return err
	}
	return expectLeft(c, p, "a=first b=second c=third")
}

// Two transactions share a lock, and an exclusive one is granted only after both have ended.
func sharedLocks(ctx context.Context, c *client, p string) error {
	var holders []*transaction.KVTxn
	// A key with a shared lock cannot be the primary key.
	for _, primary := range []string{"a", "b"} {
		txn, err := c.beginLocked(ctx, p+primary)
		if err != nil {
			return err
		}
		now, err := c.GetTimestamp(ctx)
		if err != nil {
			return err
		}
		lock := kv.NewLockCtx(now, kv.LockNoWait, time.Now())
		lock.InShareMode = true
		if err := txn.LockKeys(ctx, lock, []byte(p+"shared")); err != nil {
			return err
		}
		holders = append(holders, txn)
	}
	for _, end := range []func() error{func() error { return holders[0].Commit(ctx) }, holders[1].Rollback} {
		if _, err := c.beginLocked(ctx, p+"shared"); !errors.Is(err, tikverr.ErrLockAcquireFailAndNoWaitSet) {
			return fmt.Errorf("expected an exclusive lock to fail while a shared one is held, got: %v", err)
		}
		if err := end(); err != nil {
			return err
		}
	}
	writer, err := c.beginLockedWithin(ctx, kv.LockAlwaysWait, p+"shared")
	if err != nil {
		return err
	}
	return writer.Rollback()
}
