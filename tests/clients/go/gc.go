package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tikv/client-go/v2/txnkv/transaction"
)

func collectGarbage(ctx context.Context, c *client, p string) error {
	if err := c.put(ctx, p+"a", "old", p+"b", "only", p+"c", "removed"); err != nil {
		return err
	}
	old, err := c.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	if err := c.put(ctx, p+"a", "new"); err != nil {
		return err
	}
	err = c.transact(ctx, func(txn *transaction.KVTxn) error { return txn.Delete([]byte(p + "c")) })
	if err != nil {
		return err
	}
	if err := leaveBehind(ctx, prewriting, p+"dead/"); err != nil {
		return err
	}
	safePoint, err := c.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	now, err := c.GC(ctx, safePoint)
	if err != nil {
		return err
	}
	if now != safePoint {
		return fmt.Errorf("the safe point is %d, expected %d", now, safePoint)
	}
	if err := expectLeft(c, p, "a=new b=only"); err != nil {
		return err
	}
	// The stores learn of the safe point within a minute, and the client itself asks for it, too. Until then nothing is removed.
	for {
		found, err := c.GetSnapshot(old).Get(ctx, []byte(p+"a"))
		if err != nil && strings.Contains(err.Error(), "GC life time is shorter") {
			return nil
		}
		if err != nil || valueOf(found) != "old" {
			return fmt.Errorf("a read below the safe point returned the value %q and the error %v", valueOf(found), err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
