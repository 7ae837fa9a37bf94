// Single calls to the leading scheduler. PD's client would batch timestamps, and has no store heartbeat.

package main

import (
	"context"
	"errors"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// connectPD returns the operation timestamp or store-heartbeat, for one client.
func connectPD(leader, name string) (operation, error) {
	connection, err := grpc.NewClient(leader, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	ctx, client := context.Background(), pdpb.NewPDClient(connection)
	members, err := client.GetMembers(ctx, &pdpb.GetMembersRequest{})
	if err = failure(members, err); err != nil {
		return nil, err
	}
	header := &pdpb.RequestHeader{ClusterId: members.Header.ClusterId}
	if name == "timestamp" {
		ctx, cancel := context.WithCancel(ctx)
		stream, err := client.Tso(ctx)
		return func(ctx context.Context, _ store) error {
			defer context.AfterFunc(ctx, cancel)()
			if err := stream.Send(&pdpb.TsoRequest{Header: header, Count: 1}); err != nil {
				return err
			}
			return failure(stream.Recv())
		}, err
	}
	stores, err := client.GetAllStores(ctx, &pdpb.GetAllStoresRequest{Header: header})
	if err = failure(stores, err); err != nil {
		return nil, err
	}
	// The heartbeats are those of the cluster's store, with enough free space to raise no alarm.
	stats := &pdpb.StoreStats{StoreId: stores.Stores[0].Id, Capacity: 1 << 40, Available: 1 << 39}
	return func(ctx context.Context, _ store) error {
		return failure(client.StoreHeartbeat(ctx, &pdpb.StoreHeartbeatRequest{Header: header, Stats: stats}))
	}, nil
}

// failure returns the error of a call, or that in its response's header.
func failure(response interface{ GetHeader() *pdpb.ResponseHeader }, err error) error {
	if rejection := response.GetHeader().GetError(); rejection != nil {
		return errors.New(rejection.String())
	}
	return err
}
