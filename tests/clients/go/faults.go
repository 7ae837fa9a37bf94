package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv/client-go/v2/txnkv/transaction"
)

const (
	accounts = 12
	balance  = 100
)

// Money moves between accounts in several regions, leaders move, a store is killed and comes back; readers always see the same total.
func faults(ctx context.Context, c *client, p string) error {
	account := func(i int) string { return fmt.Sprintf("%s%02d", p, i) }
	if _, err := c.SplitRegions(ctx, [][]byte{[]byte(account(4)), []byte(account(8))}, false, nil); err != nil {
		return err
	}
	var pairs []string
	for i := range accounts {
		pairs = append(pairs, account(i), strconv.Itoa(balance))
	}
	if err := c.put(ctx, pairs...); err != nil {
		return err
	}
	working, stop := context.WithCancel(ctx)
	defer stop()
	var workers sync.WaitGroup
	var moved atomic.Int64
	for worker := range 4 {
		workers.Go(func() {
			random := rand.New(rand.NewSource(int64(worker)))
			for working.Err() == nil {
				// What fails here may have been committed all the same; the total does not tell.
				if c.transfer(ctx, worker%2 == 0, account(random.Intn(accounts)), account(random.Intn(accounts))) == nil {
					moved.Add(1)
				}
			}
		})
	}
	moveLeaders := func() error { return c.moveLeaders(ctx, account(0), account(4), account(8)) }
	kill := func() error { return command(ctx, os.Getenv("CLUSTER"), "kill", "1") }
	start := func() error { return command(context.Background(), os.Getenv("CLUSTER"), "start", "1") }
	// Whatever goes wrong: the next check needs the store.
	defer func() { _ = start() }()
	err := func() error {
		for _, fault := range []func() error{moveLeaders, kill, start, moveLeaders} {
			if err := fault(); err != nil {
				return err
			}
			// Transfers go on after every fault, and the total stands.
			for goal := moved.Load() + 20; moved.Load() < goal; time.Sleep(10 * time.Millisecond) {
				if ctx.Err() != nil {
					return fmt.Errorf("transfers made no progress after a fault: %w", ctx.Err())
				}
			}
			if err := c.expectTotal(p); err != nil {
				return err
			}
		}
		return nil
	}()
	stop()
	workers.Wait()
	if err != nil {
		return err
	}
	return c.expectTotal(p)
}

func (c *client) transfer(ctx context.Context, pessimistic bool, from, to string) error {
	if from == to {
		return nil
	}
	return c.transact(ctx, func(txn *transaction.KVTxn) error {
		txn.SetPessimistic(pessimistic)
		values := map[string]string{}
		var err error
		if pessimistic {
			// In the same order everywhere, so that nobody waits in a cycle.
			for _, key := range []string{min(from, to), max(from, to)} {
				locked, err := c.lock(ctx, txn, 5_000, key)
				if err != nil {
					return err
				}
				values[key] = locked[key]
			}
		} else {
			for _, key := range []string{from, to} {
				if values[key], err = get(ctx, txn, key); err != nil {
					return err
				}
			}
		}
		of := func(key string) int {
			amount, wrong := strconv.Atoi(values[key])
			if wrong != nil {
				err = wrong
			}
			return amount
		}
		less, more := of(from)-1, of(to)+1
		if err != nil {
			return err
		}
		return set(txn, from, strconv.Itoa(less), to, strconv.Itoa(more))
	})
}

func (c *client) expectTotal(p string) error {
	found, err := c.scan(p, "", end, false)
	if err != nil {
		return err
	}
	total := 0
	for _, pair := range strings.Fields(found) {
		_, amount, _ := strings.Cut(pair, "=")
		value, err := strconv.Atoi(amount)
		if err != nil {
			return err
		}
		total += value
	}
	if total != accounts*balance {
		return fmt.Errorf("the total is %d, expected %d: %s", total, accounts*balance, found)
	}
	return nil
}

// How long a region may take to hand over. One that cannot now, because the other peer lacks too much of the log, is asked again a minute later.
const handOver = 10 * time.Second

// Has the regions of these keys led by other stores than now: all that can be, and one at least.
func (c *client) moveLeaders(ctx context.Context, keys ...string) error {
	var failure error
	moved := 0
	for _, key := range keys {
		if err := c.moveLeader(ctx, key); err != nil {
			failure = err
		} else {
			moved++
		}
	}
	if moved == 0 {
		return failure
	}
	return nil
}

func (c *client) moveLeader(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, handOver)
	defer cancel()
	region, err := c.GetPDClient().GetRegion(ctx, []byte(key))
	if err != nil {
		return err
	}
	for _, peer := range region.Meta.Peers {
		if region.Leader != nil && peer.StoreId != region.Leader.StoreId {
			id, store := fmt.Sprint(region.Meta.Id), fmt.Sprint(peer.StoreId)
			return command(ctx, os.Getenv("TINYKV_CTL"), "--scheduler", os.Getenv("SCHEDULER"), "region", "transfer-leader", id, store)
		}
	}
	return fmt.Errorf("region %d has no leader, or no other peer", region.Meta.Id)
}

func command(ctx context.Context, name string, args ...string) error {
	output, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, output)
	}
	return nil
}
