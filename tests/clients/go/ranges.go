package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// Puts a=1 to f=6 into three regions.
func spread(ctx context.Context, c *client, p string) error {
	if _, err := c.SplitRegions(ctx, [][]byte{[]byte(p + "c"), []byte(p + "e")}, false, nil); err != nil {
		return err
	}
	return c.put(ctx, p+"a", "1", p+"b", "2", p+"c", "3", p+"d", "4", p+"e", "5", p+"f", "6")
}

func scans(ctx context.Context, c *client, p string) error {
	if err := spread(ctx, c, p); err != nil {
		return err
	}
	err := c.transact(ctx, func(txn *transaction.KVTxn) error { return txn.Delete([]byte(p + "d")) })
	if err != nil {
		return err
	}
	forward := []string{"a=1", "b=2", "c=3", "e=5", "f=6"}
	for _, reverse := range []bool{false, true} {
		found, err := c.scan(p, "", end, reverse)
		if err != nil {
			return err
		}
		if expected := strings.Join(forward, " "); found != expected {
			return fmt.Errorf("the scan returned %q, expected %q", found, expected)
		}
		slices.Reverse(forward)
	}
	found, err := c.scan(p, "b", "f", true)
	if err == nil && found != "e=5 c=3 b=2" {
		err = fmt.Errorf("the reverse scan of [b, f) returned %q", found)
	}
	return err
}

func deleteRange(ctx context.Context, c *client, p string) error {
	if err := spread(ctx, c, p); err != nil {
		return err
	}
	if _, err := c.DeleteRange(ctx, []byte(p+"b"), []byte(p+"f"), 2); err != nil {
		return err
	}
	return expectLeft(c, p, "a=1 f=6")
}

func unsafeDestroyRange(ctx context.Context, c *client, p string) error {
	if err := spread(ctx, c, p); err != nil {
		return err
	}
	if err := c.UnsafeDestroyRange(ctx, []byte(p+"b"), []byte(p+"f")); err != nil {
		return err
	}
	return expectLeft(c, p, "a=1 f=6")
}

func expectLeft(c *client, p, expected string) error {
	found, err := c.scan(p, "", end, false)
	if err == nil && found != expected {
		err = fmt.Errorf("the remaining keys are %q, expected %q", found, expected)
	}
	return err
}
