//go:build !older

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

func init() { checks = append(checks, check{"flashback to a version", flashback}) }

// As SQL layers do it: all regions are closed, and then each takes back what was committed later.
func flashback(ctx context.Context, c *client, p string) error {
	if err := c.put(ctx, p+"a", "old", p+"b", "same"); err != nil {
		return err
	}
	version, err := c.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	if err := c.put(ctx, p+"a", "new", p+"c", "new"); err != nil {
		return err
	}
	startTS, err := c.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	first, last := []byte(p), []byte(p+end)
	prepare := &kvrpcpb.PrepareFlashbackToVersionRequest{StartKey: first, EndKey: last, StartTs: startTS, Version: version}
	if err := c.sendToRegion(ctx, tikvrpc.CmdPrepareFlashbackToVersion, prepare, first); err != nil {
		return err
	}
	get := &kvrpcpb.GetRequest{Key: []byte(p + "a"), Version: startTS}
	if err := c.sendToRegion(ctx, tikvrpc.CmdGet, get, first); err == nil {
		return errors.New("a read succeeded while a flashback was prepared")
	}
	commitTS, err := c.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	request := &kvrpcpb.FlashbackToVersionRequest{StartKey: first, EndKey: last, StartTs: startTS, Version: version, CommitTs: commitTS}
	if err := c.sendToRegion(ctx, tikvrpc.CmdFlashbackToVersion, request, first); err != nil {
		return err
	}
	return expectLeft(c, p, "a=old b=same")
}

// Sends a request to the region of a key, again if the client has to learn of the region first.
func (c *client) sendToRegion(ctx context.Context, command tikvrpc.CmdType, request any, key []byte) error {
	backoff := tikv.NewBackofferWithVars(ctx, 5000, nil)
	for {
		region, err := c.GetRegionCache().LocateKey(backoff, key)
		if err != nil {
			return err
		}
		answer, err := c.SendReq(backoff, tikvrpc.NewRequest(command, request), region.Region, 5*time.Second)
		if err != nil {
			return err
		}
		refused, err := answer.GetRegionError()
		if err != nil {
			return err
		}
		if refused == nil {
			return nil
		}
		if refused.EpochNotMatch == nil {
			return fmt.Errorf("%v was rejected: %v", command, refused)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
