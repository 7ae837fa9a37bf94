package main

import (
	"context"
	"os"
	"time"

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Makes one call for outcomes/main.go, and describes its result.
func (c *client) describeCall(name, first, second string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	result, err := c.call(ctx, name, first, second)
	if tikverr.IsErrorUndetermined(err) {
		return "undetermined"
	} else if err != nil {
		return "error: " + err.Error()
	}
	return result
}

func (c *client) call(ctx context.Context, name, first, second string) (string, error) {
	schedulers := []string{os.Getenv("SCHEDULER")}
	switch name {
	case "etcd-put":
		etcd, err := clientv3.New(clientv3.Config{Endpoints: schedulers})
		if err == nil {
			_, err = etcd.Put(ctx, first, "mine")
		}
		return "ok", err
	case "put", "swap":
		raw, err := rawkv.NewClient(ctx, schedulers, config.Security{})
		if err != nil {
			return "", err
		}
		if name == "put" {
			return "ok", raw.Put(ctx, []byte(first), []byte("mine"))
		}
		found, swapped, err := raw.SetAtomicForCAS(true).CompareAndSwap(ctx, []byte(first), []byte("old"), []byte("mine"))
		if !swapped {
			return "mismatch: " + string(found), err
		}
		return "ok", err
	}
	return "ok", c.transact(ctx, func(txn *transaction.KVTxn) error {
		txn.SetEnableAsyncCommit(name == "async")
		txn.SetEnable1PC(name == "one-phase")
		if name != "commit" {
			return set(txn, first, "mine")
		}
		return set(txn, first, "mine", second, "mine")
	})
}
