package main

import (
	"bytes"
	"context"
	"fmt"

	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/clients/router"
	"github.com/tikv/pd/client/opt"
)

// The memcomparable encoding of a key, which is a valid region boundary in every cluster.
func encode(key string) []byte {
	var encoded []byte
	for ; len(key) >= 8; key = key[8:] {
		encoded = append(append(encoded, key[:8]...), 0xff)
	}
	padding := 8 - len(key)
	encoded = append(append(encoded, key...), make([]byte, padding)...)
	return append(encoded, byte(0xff-padding))
}

func regionLookups(ctx context.Context, c pd.Client, unique string) error {
	start, end := encode(unique+"/a"), encode(unique+"/b")
	for finished := uint64(0); finished < 100; {
		response, err := c.SplitAndScatterRegions(ctx, [][]byte{start, end})
		if err != nil {
			return err
		}
		if failure := response.GetHeader().GetError(); failure != nil {
			return fmt.Errorf("the split was rejected: %v", failure)
		}
		finished = response.SplitFinishedPercentage
	}
	if err := lookUp(ctx, c, start, end); err != nil {
		return err
	}

	anyMember, err := connect(ctx, opt.WithEnableFollowerHandle(true))
	if err != nil {
		return err
	}
	defer anyMember.Close()
	// Each lookup goes to a random one of the three schedulers.
	for range 20 {
		if err := lookUp(ctx, anyMember, start, end, opt.WithAllowFollowerHandle()); err != nil {
			return err
		}
	}
	return nil
}

// Finds the region [start, end) in each of the three ways, and no region for an unknown id.
func lookUp(ctx context.Context, c pd.Client, start, end []byte, options ...opt.GetRegionOption) error {
	check := func(region *router.Region, err error) error {
		if err == nil && (region == nil || !bytes.Equal(region.Meta.StartKey, start) || !bytes.Equal(region.Meta.EndKey, end)) {
			err = fmt.Errorf("found %v, expected the region from %q to %q", region, start, end)
		}
		return err
	}
	region, err := c.GetRegion(ctx, start, options...)
	if err := check(region, err); err != nil {
		return err
	}
	if err := check(c.GetPrevRegion(ctx, end, options...)); err != nil {
		return err
	}
	if err := check(c.GetRegionByID(ctx, region.Meta.Id, options...)); err != nil {
		return err
	}
	unknown, err := c.GetRegionByID(ctx, 1<<60, options...)
	if err == nil && unknown != nil {
		err = fmt.Errorf("found %v for an unknown id", unknown)
	}
	return err
}
