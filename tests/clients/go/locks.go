package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// Begins a pessimistic transaction that has locked these keys, unless somebody else has.
func (c *client) beginLocked(ctx context.Context, keys ...string) (*transaction.KVTxn, error) {
	return c.beginLockedWithin(ctx, kv.LockNoWait, keys...)
}

// The same, waiting for so many milliseconds.
func (c *client) beginLockedWithin(ctx context.Context, wait int64, keys ...string) (*transaction.KVTxn, error) {
	txn, err := c.Begin()
	if err != nil {
		return nil, err
	}
	txn.SetPessimistic(true)
	_, err = c.lock(ctx, txn, wait, keys...)
	return txn, err
}

func waiting(ctx context.Context, c *client, p string) error {
	holder, err := c.beginLocked(ctx, p+"a")
	if err != nil {
		return err
	}
	if _, err := c.beginLocked(ctx, p+"a"); !errors.Is(err, tikverr.ErrLockAcquireFailAndNoWaitSet) {
		return fmt.Errorf("expected a no-wait lock request to fail on the held lock, got: %v", err)
	}
	waiter, err := c.Begin()
	if err != nil {
		return err
	}
	waiter.SetPessimistic(true)
	if _, err := c.lock(ctx, waiter, 300, p+"a"); !errors.Is(err, tikverr.ErrLockWaitTimeout) {
		return fmt.Errorf("expected a lock wait timeout after 0.3 s, got: %v", err)
	}
	type locked struct {
		values map[string]string
		err    error
	}
	done := make(chan locked)
	go func() {
		values, err := c.lock(ctx, waiter, kv.LockAlwaysWait, p+"a")
		done <- locked{values, err}
	}()
	if err := set(holder, p+"a", "held"); err != nil {
		return err
	}
	if err := holder.Commit(ctx); err != nil {
		return err
	}
	got := <-done
	if got.err != nil {
		return got.err
	}
	if got.values[p+"a"] != "held" {
		return fmt.Errorf("the waiting transaction read %v, expected the lock holder's value", got.values)
	}
	return waiter.Rollback()
}

func deadlocks(ctx context.Context, c *client, p string) error {
	if _, err := c.SplitRegions(ctx, [][]byte{[]byte(p + "b")}, false, nil); err != nil {
		return err
	}
	first, err := c.beginLocked(ctx, p+"a")
	if err != nil {
		return err
	}
	second, err := c.beginLocked(ctx, p+"b")
	if err != nil {
		return err
	}
	type end struct {
		txn *transaction.KVTxn
		err error
	}
	ends := make(chan end, 2)
	lock := func(txn *transaction.KVTxn, key string) {
		_, err := c.lock(ctx, txn, 10_000, key)
		ends <- end{txn, err}
	}
	go lock(first, p+"b")
	go lock(second, p+"a")
	loser := <-ends
	deadlock := new(tikverr.ErrDeadlock)
	if !errors.As(loser.err, &deadlock) {
		return fmt.Errorf("expected a deadlock error, got: %v", loser.err)
	}
	if err := loser.txn.Rollback(); err != nil {
		return err
	}
	winner := <-ends
	if winner.err != nil {
		return fmt.Errorf("the surviving transaction could not acquire its lock: %w", winner.err)
	}
	return winner.txn.Rollback()
}

func heartbeats(ctx context.Context, c *client, p string) error {
	// The client renews its locks at half of this time, which is 20 s if nobody changes it.
	const ttl = 2 * time.Second
	usual := atomic.SwapUint64(&transaction.ManagedLockTTL, uint64(ttl.Milliseconds()))
	defer atomic.StoreUint64(&transaction.ManagedLockTTL, usual)
	txn, err := c.beginLocked(ctx, p+"a")
	if err != nil {
		return err
	}
	// Others may take the lock once it has expired, and try to all the time.
	for begin := time.Now(); time.Since(begin) < 3*ttl; {
		if _, err := c.beginLocked(ctx, p+"a"); !errors.Is(err, tikverr.ErrLockAcquireFailAndNoWaitSet) {
			return fmt.Errorf("expected the lock to be still held after %v, but another transaction got: %v", time.Since(begin), err)
		}
		time.Sleep(ttl / 10)
	}
	if err := set(txn, p+"a", "1"); err != nil {
		return err
	}
	if err := txn.Commit(ctx); err != nil {
		return err
	}
	return c.expect(ctx, p+"a", "1")
}
