package main

import (
	"context"
	"fmt"
	"strings"

	rm "github.com/pingcap/kvproto/pkg/resource_manager"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/opt"
)

func externalTimestamp(ctx context.Context, c pd.Client, _ string) error {
	now, err := timestamp(ctx, c)
	if err != nil {
		return err
	}
	if err := c.SetExternalTimestamp(ctx, now); err != nil {
		return err
	}
	if c.SetExternalTimestamp(ctx, now-1) == nil || c.SetExternalTimestamp(ctx, now*2) == nil {
		return fmt.Errorf("an older timestamp, or one in the future, was accepted")
	}
	found, err := c.GetExternalTimestamp(ctx)
	if err == nil && found != now {
		err = fmt.Errorf("the external timestamp is %d, expected %d", found, now)
	}
	return err
}

func metaStorage(ctx context.Context, c pd.Client, unique string) error {
	before, err := c.Get(ctx, []byte(unique), opt.WithPrefix())
	if err != nil {
		return err
	}
	changes, err := c.Watch(ctx, []byte(unique), opt.WithPrefix(), opt.WithRev(before.Header.Revision+1))
	if err != nil {
		return err
	}
	if _, err := c.Put(ctx, []byte(unique+"/key"), []byte("value")); err != nil {
		return err
	}
	if change := <-changes; change == nil || len(change.Events) != 1 || string(change.Events[0].Kv.Value) != "value" {
		return fmt.Errorf("the watch delivered %v, expected the put", change)
	}
	after, err := c.Get(ctx, []byte(unique), opt.WithPrefix())
	if err == nil && (len(after.Kvs) != 1 || string(after.Kvs[0].Value) != "value") {
		err = fmt.Errorf("read %v, expected the one value", after.Kvs)
	}
	return err
}

func resourceGroups(ctx context.Context, c pd.Client, _ string) error {
	group, err := c.GetResourceGroup(ctx, "default")
	if err != nil {
		return err
	}
	limit := group.GetRUSettings().GetRU().GetSettings()
	if limit.GetBurstLimit() != -1 {
		return fmt.Errorf("the default group is %v, expected no limit", group)
	}
	items := &rm.TokenBucketRequest_RequestRU{RequestRU: []*rm.RequestUnitItem{{Value: 1e9}}}
	request := &rm.TokenBucketRequest{ResourceGroupName: "default", Request: &rm.TokenBucketRequest_RuItems{RuItems: items}}
	granted, err := c.AcquireTokenBuckets(ctx, &rm.TokenBucketsRequest{Requests: []*rm.TokenBucketRequest{request}})
	if err != nil {
		return err
	}
	if len(granted) != 1 || len(granted[0].GrantedRUTokens) != 1 || granted[0].GrantedRUTokens[0].GrantedTokens.GetTokens() != 1e9 {
		return fmt.Errorf("got %v, expected all requested tokens", granted)
	}
	limit.FillRate, limit.BurstLimit = 100, 100
	if _, err := c.ModifyResourceGroup(ctx, group); err == nil || !strings.Contains(err.Error(), "r_u_settings") {
		return fmt.Errorf("expected a limit to be rejected by name, got: %v", err)
	}
	return nil
}
