package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// The official client, with what several checks do.
type client struct{ *txnkv.Client }

// Runs a transaction and commits it.
func (c *client) transact(ctx context.Context, run func(txn *transaction.KVTxn) error) error {
	txn, err := c.Begin()
	if err != nil {
		return err
	}
	if err := run(txn); err != nil {
		_ = txn.Rollback()
		return err
	}
	return txn.Commit(ctx)
}

// Sets keys in one transaction: key, value, key, value.
func (c *client) put(ctx context.Context, pairs ...string) error {
	return c.transact(ctx, func(txn *transaction.KVTxn) error { return set(txn, pairs...) })
}

// Fails unless a new transaction reads this value; "" = the key does not exist.
func (c *client) expect(ctx context.Context, key, value string) error {
	txn, err := c.Begin()
	if err != nil {
		return err
	}
	defer func() { _ = txn.Rollback() }()
	return expect(ctx, txn, key, value)
}

func set(txn *transaction.KVTxn, pairs ...string) error {
	for i := 0; i < len(pairs); i += 2 {
		if err := txn.Set([]byte(pairs[i]), []byte(pairs[i+1])); err != nil {
			return err
		}
	}
	return nil
}

func expect(ctx context.Context, txn *transaction.KVTxn, key, value string) error {
	found, err := get(ctx, txn, key)
	if err == nil && found != value {
		err = fmt.Errorf("key %s has the value %q, expected %q", key, found, value)
	}
	return err
}

func get(ctx context.Context, txn *transaction.KVTxn, key string) (string, error) {
	found, err := txn.Get(ctx, []byte(key))
	if tikverr.IsErrNotFound(err) {
		return "", nil
	}
	return valueOf(found), err
}

// Locks keys as of now, and again if somebody has written one meanwhile. Returns their values.
func (c *client) lock(ctx context.Context, txn *transaction.KVTxn, wait int64, keys ...string) (map[string]string, error) {
	var wanted [][]byte
	for _, key := range keys {
		wanted = append(wanted, []byte(key))
	}
	for {
		now, err := c.GetTimestamp(ctx)
		if err != nil {
			return nil, err
		}
		lock := kv.NewLockCtx(now, wait, time.Now())
		lock.InitReturnValues(len(keys))
		err = txn.LockKeys(ctx, lock, wanted...)
		if tikverr.IsErrWriteConflict(err) {
			continue
		}
		values := map[string]string{}
		for key, value := range lock.Values {
			values[key] = string(value.Value)
		}
		return values, err
	}
}

// Has the transaction tell how it was committed.
func watchMode(txn *transaction.KVTxn) *string {
	mode := new(string)
	txn.SetCommitCallback(func(info string, _ error) {
		var parsed transaction.TxnInfo
		if err := json.Unmarshal([]byte(info), &parsed); err == nil {
			*mode = parsed.TxnCommitMode
		}
	})
	return mode
}

type iterator interface {
	Valid() bool
	Key() []byte
	Value() []byte
	Next() error
	Close()
}

// The keys of a check from one to another, which is left out, and their values: "key=value key=value". From the end if reverse.
func (c *client) scan(prefix, from, to string, reverse bool) (string, error) {
	lower, upper := []byte(prefix+from), []byte(prefix+to)
	txn, err := c.Begin()
	if err != nil {
		return "", err
	}
	defer func() { _ = txn.Rollback() }()
	var iter iterator
	iter, err = txn.Iter(lower, upper)
	if reverse {
		iter, err = iterReverse(txn, upper, lower)
	}
	if err != nil {
		return "", err
	}
	defer iter.Close()
	var pairs []string
	for iter.Valid() && bytes.Compare(iter.Key(), lower) >= 0 {
		pairs = append(pairs, strings.TrimPrefix(string(iter.Key()), prefix)+"="+string(iter.Value()))
		if err := iter.Next(); err != nil {
			return "", err
		}
	}
	return strings.Join(pairs, " "), nil
}

// Behind all keys of a check, which are letters and digits.
const end = "~"
