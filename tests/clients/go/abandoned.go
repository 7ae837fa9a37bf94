package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// First argument of this program when it is started as a client that has to die.
const dieAfter = "die-after"

// What the dying client has done by then.
const (
	locking         = "locking"
	prewriting      = "prewriting"
	committingFirst = "committing-the-primary-key"
)

// Starts a client in a process of its own, which ends in the middle of a transaction that wants a=new and c=new, in two regions.
func leaveBehind(ctx context.Context, after, prefix string) error {
	output, err := exec.CommandContext(ctx, os.Args[0], dieAfter, after, prefix).Output()
	if err != nil {
		return fmt.Errorf("the child client failed before it could abandon its transaction: %w: %s", err, output)
	}
	return nil
}

func die(c *client, after, p string) {
	// Milliseconds; what is usual is 20 s, and others wait for it.
	atomic.StoreUint64(&transaction.ManagedLockTTL, 2000)
	if err := c.goHalfWay(context.Background(), after, p+"a", p+"c"); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	os.Exit(0)
}

func (c *client) goHalfWay(ctx context.Context, after string, keys ...string) error {
	if after == locking {
		_, err := c.beginLockedWithin(ctx, kv.LockAlwaysWait, keys...)
		return err
	}
	txn, err := c.Begin()
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := set(txn, key, "new"); err != nil {
			return err
		}
	}
	committer, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(0)
	if err != nil {
		return err
	}
	if err := committer.PrewriteAllMutations(ctx); err != nil || after == prewriting {
		return err
	}
	return c.commitKey(ctx, txn.StartTS(), committer.GetPrimaryKey())
}

func (c *client) commitKey(ctx context.Context, startTS uint64, key []byte) error {
	now, err := c.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	backoff := tikv.NewBackofferWithVars(ctx, 5000, nil)
	region, err := c.GetRegionCache().LocateKey(backoff, key)
	if err != nil {
		return err
	}
	commit := &kvrpcpb.CommitRequest{StartVersion: startTS, Keys: [][]byte{key}, CommitVersion: now}
	answer, err := c.SendReq(backoff, tikvrpc.NewRequest(tikvrpc.CmdCommit, commit), region.Region, 5*time.Second)
	if err != nil {
		return err
	}
	if committed := answer.Resp.(*kvrpcpb.CommitResponse); committed.Error != nil || committed.RegionError != nil {
		return fmt.Errorf("the commit was rejected: %v", committed)
	}
	return nil
}

func abandonedLocks(ctx context.Context, c *client, p string) error {
	if err := spread(ctx, c, p); err != nil {
		return err
	}
	if err := leaveBehind(ctx, prewriting, p); err != nil {
		return err
	}
	for key, value := range map[string]string{"a": "1", "c": "3"} {
		if err := c.expect(ctx, p+key, value); err != nil {
			return err
		}
	}
	if err := leaveBehind(ctx, locking, p); err != nil {
		return err
	}
	// Readers pass these locks, and who writes waits until they have expired.
	if err := c.expect(ctx, p+"a", "1"); err != nil {
		return err
	}
	txn, err := c.beginLockedWithin(ctx, kv.LockAlwaysWait, p+"a", p+"c")
	if err != nil {
		return err
	}
	if err := set(txn, p+"a", "3"); err != nil {
		return err
	}
	if err := txn.Commit(ctx); err != nil {
		return err
	}
	return c.expect(ctx, p+"a", "3")
}

func abandonedCommit(ctx context.Context, c *client, p string) error {
	if err := spread(ctx, c, p); err != nil {
		return err
	}
	if err := leaveBehind(ctx, committingFirst, p); err != nil {
		return err
	}
	found, err := c.scan(p, "", "d", false)
	if err == nil && found != "a=new b=2 c=new" {
		err = fmt.Errorf("the primary key is committed, but a scan returned %q", found)
	}
	return err
}
