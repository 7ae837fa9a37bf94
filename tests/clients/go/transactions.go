package main

import (
	"context"
	"fmt"
	"strings"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

func optimistic(ctx context.Context, c *client, p string) error {
	long := strings.Repeat("v", 3000)
	if err := c.put(ctx, p+"a", "1", p+"b", "2", p+"long", long); err != nil {
		return err
	}
	old, err := c.Begin()
	if err != nil {
		return err
	}
	err = c.transact(ctx, func(txn *transaction.KVTxn) error {
		if err := expect(ctx, txn, p+"a", "1"); err != nil {
			return err
		}
		if err := txn.Delete([]byte(p + "a")); err != nil {
			return err
		}
		return set(txn, p+"b", "3")
	})
	if err != nil {
		return err
	}
	for key, value := range map[string]string{"a": "", "b": "3", "long": long} {
		if err := c.expect(ctx, p+key, value); err != nil {
			return err
		}
	}
	// Who began before still sees what was there then.
	found, err := old.BatchGet(ctx, [][]byte{[]byte(p + "a"), []byte(p + "b"), []byte(p + "never")})
	if err != nil {
		return err
	}
	if len(found) != 2 || valueOf(found[p+"a"]) != "1" || valueOf(found[p+"b"]) != "2" {
		return fmt.Errorf("an earlier transaction did not read its snapshot: got %v", found)
	}
	return old.Rollback()
}

func pessimistic(ctx context.Context, c *client, p string) error {
	if err := c.put(ctx, p+"a", "1"); err != nil {
		return err
	}
	txn, err := c.Begin()
	if err != nil {
		return err
	}
	txn.SetPessimistic(true)
	// Written after the transaction began: it locks, and sees, the newest value.
	if err := c.put(ctx, p+"a", "2"); err != nil {
		return err
	}
	values, err := c.lock(ctx, txn, kv.LockNoWait, p+"a", p+"new")
	if err != nil {
		return err
	}
	if values[p+"a"] != "2" || values[p+"new"] != "" {
		return fmt.Errorf("the lock request did not return the latest values: got %v", values)
	}
	if err := set(txn, p+"a", "3", p+"new", "1", p+"unlocked", "1"); err != nil {
		return err
	}
	if err := txn.Commit(ctx); err != nil {
		return err
	}
	for key, value := range map[string]string{"a": "3", "new": "1", "unlocked": "1"} {
		if err := c.expect(ctx, p+key, value); err != nil {
			return err
		}
	}
	// A rollback leaves neither locks nor values.
	txn, err = c.Begin()
	if err != nil {
		return err
	}
	txn.SetPessimistic(true)
	if _, err := c.lock(ctx, txn, kv.LockNoWait, p+"a"); err != nil {
		return err
	}
	if err := set(txn, p+"a", "4"); err != nil {
		return err
	}
	if err := txn.Rollback(); err != nil {
		return err
	}
	if err := c.put(ctx, p+"b", "1"); err != nil {
		return err
	}
	return c.expect(ctx, p+"a", "3")
}

func onePhaseCommit(ctx context.Context, c *client, p string) error {
	return inMode(ctx, c, p, "1pc", func(txn *transaction.KVTxn) { txn.SetEnable1PC(true) })
}

func asyncCommit(ctx context.Context, c *client, p string) error {
	return inMode(ctx, c, p, "async_commit", func(txn *transaction.KVTxn) { txn.SetEnableAsyncCommit(true) })
}

// Commits in a mode, and fails if the store has made the client fall back to another one.
func inMode(ctx context.Context, c *client, p, wanted string, enable func(*transaction.KVTxn)) error {
	for _, pessimistic := range []bool{false, true} {
		value := fmt.Sprint(pessimistic)
		var mode *string
		err := c.transact(ctx, func(txn *transaction.KVTxn) error {
			txn.SetPessimistic(pessimistic)
			enable(txn)
			mode = watchMode(txn)
			if pessimistic {
				if _, err := c.lock(ctx, txn, kv.LockNoWait, p+"a"); err != nil {
					return err
				}
			}
			return set(txn, p+"a", value, p+"b", value, p+"c", strings.Repeat("v", 1000))
		})
		if err != nil {
			return err
		}
		if *mode != wanted {
			return fmt.Errorf("the commit mode was %s, expected %s", *mode, wanted)
		}
		for _, key := range []string{"a", "b"} {
			if err := c.expect(ctx, p+key, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func conflicts(ctx context.Context, c *client, p string) error {
	if err := c.put(ctx, p+"a", "1"); err != nil {
		return err
	}
	first, err := c.Begin()
	if err != nil {
		return err
	}
	second, err := c.Begin()
	if err != nil {
		return err
	}
	for _, txn := range []*transaction.KVTxn{first, second} {
		if err := expect(ctx, txn, p+"a", "1"); err != nil {
			return err
		}
		if err := set(txn, p+"a", fmt.Sprint(txn.StartTS()), p+"b", fmt.Sprint(txn.StartTS())); err != nil {
			return err
		}
	}
	if err := second.Commit(ctx); err != nil {
		return err
	}
	if err := first.Commit(ctx); !tikverr.IsErrWriteConflict(err) {
		return fmt.Errorf("expected a write conflict, got: %v", err)
	}
	for _, key := range []string{"a", "b"} {
		if err := c.expect(ctx, p+key, fmt.Sprint(second.StartTS())); err != nil {
			return err
		}
	}
	return nil
}

func inserts(ctx context.Context, c *client, p string) error {
	insert := func(key string) error {
		return c.transact(ctx, func(txn *transaction.KVTxn) error {
			return txn.GetMemBuffer().SetWithFlags([]byte(p+key), []byte("1"), kv.SetPresumeKeyNotExists)
		})
	}
	if err := insert("a"); err != nil {
		return err
	}
	if err := insert("a"); !tikverr.IsErrKeyExist(err) {
		return fmt.Errorf("expected \"key exists\" from the second insert, got: %v", err)
	}
	return insert("b")
}

func manyKeys(ctx context.Context, c *client, p string) error {
	const keys = 20_000
	key := func(i int) string { return fmt.Sprintf("%s%05d", p, i) }
	if _, err := c.SplitRegions(ctx, [][]byte{[]byte(key(7_000)), []byte(key(14_000))}, false, nil); err != nil {
		return err
	}
	err := c.transact(ctx, func(txn *transaction.KVTxn) error {
		for i := range keys {
			if err := set(txn, key(i), fmt.Sprint(i)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	found, err := c.scan(p, "", end, false)
	if err != nil {
		return err
	}
	if count := len(strings.Fields(found)); count != keys {
		return fmt.Errorf("the number of scanned keys is %d, expected %d", count, keys)
	}
	return c.expect(ctx, key(keys-1), fmt.Sprint(keys-1))
}
