package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	pd "github.com/tikv/pd/client"
)

// Creates a keyspace with safe points of its own, so that no other check's reads fall below them.
func createKeyspace(ctx context.Context, c pd.Client, name string) (uint32, error) {
	request := fmt.Sprintf(`{"name": %q, "config": {"gc_management_type": "keyspace_level"}}`, name)
	url := "http://" + os.Getenv("SCHEDULER") + "/pd/api/v2/keyspaces"
	response, err := http.Post(url, "application/json", strings.NewReader(request))
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("creating a keyspace: %s: %s (%v)", response.Status, body, err)
	}
	keyspace, err := c.LoadKeyspace(ctx, name)
	return keyspace.GetId(), err
}

// The transaction safe point stops at a keyspace's barrier, then at a global one, and passes both once they are deleted.
func gcBarriers(ctx context.Context, c pd.Client, unique string) error {
	keyspace, err := createKeyspace(ctx, c, unique)
	if err != nil {
		return err
	}
	now, err := timestamp(ctx, c)
	if err != nil {
		return err
	}
	states, controller := c.GetGCStatesClient(keyspace), c.GetGCInternalController(keyspace)
	advanceTo := func(expected uint64) error {
		result, err := controller.AdvanceTxnSafePoint(ctx, now)
		if err == nil && (result.NewTxnSafePoint != expected || (result.BlockerDescription == "") != (expected == now)) {
			err = fmt.Errorf("advancing gave %+v, expected the safe point %d", result, expected)
		}
		return err
	}
	if _, err := states.SetGCBarrier(ctx, unique, now-2, time.Hour); err != nil {
		return err
	}
	if _, err := states.SetGlobalGCBarrier(ctx, unique, now-1, time.Hour); err != nil {
		return err
	}
	if err := advanceTo(now - 2); err != nil {
		return err
	}
	if _, err := controller.AdvanceGCSafePoint(ctx, now); err == nil {
		return fmt.Errorf("the GC safe point passed the transaction safe point")
	}
	if _, err := states.DeleteGCBarrier(ctx, unique); err != nil {
		return err
	}
	if err := advanceTo(now - 1); err != nil {
		return err
	}
	if _, err := states.DeleteGlobalGCBarrier(ctx, unique); err != nil {
		return err
	}
	if err := advanceTo(now); err != nil {
		return err
	}
	if _, err := controller.AdvanceGCSafePoint(ctx, now); err != nil {
		return err
	}
	state, err := states.GetGCState(ctx)
	if err == nil && (state.TxnSafePoint != now || state.GCSafePoint != now) {
		err = fmt.Errorf("the GC state is %+v, expected both safe points at %d", state, now)
	}
	return err
}
