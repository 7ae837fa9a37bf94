// tinykv-rs through client-go.

package main

import (
	"context"
	"errors"
	"strings"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

var errMissing = errors.New("a preloaded key is missing")

// tinyKV has only the client that the operation needs, so that no other works in the background.
type tinyKV struct {
	raw          *rawkv.Client
	transactions *txnkv.Client
	isOnePhase   bool
}

func connectTinyKV(schedulers []string, operation string) (store, error) {
	if operation == largeOnePhase {
		// By default a prewrite has at most 16 KiB, and one-phase commit needs all keys in one.
		kv.TxnCommitBatchSize.Store(1 << 20)
	}
	if strings.HasSuffix(operation, "transaction") {
		client, err := txnkv.NewClient(schedulers)
		return tinyKV{transactions: client, isOnePhase: operation == largeOnePhase}, err
	}
	client, err := rawkv.NewClientWithOpts(context.Background(), schedulers)
	return tinyKV{raw: client}, err
}

func (s tinyKV) put(ctx context.Context, key, value []byte) error {
	return s.raw.Put(ctx, key, value)
}

func (s tinyKV) get(ctx context.Context, key []byte) error {
	found, err := s.raw.Get(ctx, key)
	if err == nil && found == nil {
		return errMissing
	}
	return err
}

func (s tinyKV) scan(ctx context.Context, start, end []byte) (int, error) {
	keys, _, err := s.raw.Scan(ctx, start, end, scannedPairs)
	return len(keys), err
}

// readAndWrite is an optimistic transaction with one-phase commit.
func (s tinyKV) readAndWrite(ctx context.Context, key, value []byte) (bool, error) {
	txn, err := s.transactions.Begin()
	if err != nil {
		return false, err
	}
	txn.SetEnable1PC(true)
	if _, err := txn.Get(ctx, key); err != nil {
		return false, errors.Join(err, txn.Rollback())
	}
	if err := txn.Set(key, value); err != nil {
		return false, errors.Join(err, txn.Rollback())
	}
	err = txn.Commit(ctx)
	if tikverr.IsErrWriteConflict(err) {
		return false, nil
	}
	return err == nil, err
}

// putAll commits a transaction in two phases, which is client-go's default, unless isOnePhase is set.
func (s tinyKV) putAll(ctx context.Context, keys, values [][]byte) error {
	if s.raw != nil {
		return s.raw.BatchPut(ctx, keys, values)
	}
	txn, err := s.transactions.Begin()
	if err != nil {
		return err
	}
	txn.SetEnable1PC(s.isOnePhase)
	for row, key := range keys {
		if err := txn.Set(key, values[row]); err != nil {
			return errors.Join(err, txn.Rollback())
		}
	}
	return txn.Commit(ctx)
}
