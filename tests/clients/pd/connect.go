package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/pingcap/kvproto/pkg/resource_manager"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/opt"
	"google.golang.org/grpc"
)

// Records the methods that a client calls, and their failures.
type recorder struct {
	sync.Mutex
	called   map[string]bool
	failures []error
}

func (r *recorder) record(method string, err error) error {
	r.Lock()
	defer r.Unlock()
	r.called[method] = true
	if err != nil {
		r.failures = append(r.failures, fmt.Errorf("%s: %w", method, err))
	}
	return err
}

func (r *recorder) unary(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	return r.record(method, invoke(ctx, method, request, response, conn, options...))
}

func (r *recorder) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		return nil, r.record(method, err)
	}
	return recordedStream{stream, r, method}, nil
}

type recordedStream struct {
	grpc.ClientStream
	recorder *recorder
	method   string
}

func (s recordedStream) RecvMsg(message any) error {
	return s.recorder.record(s.method, s.ClientStream.RecvMsg(message))
}

// The client pauses and retries only after a failed call, so a connect without one has no delay.
func connectsAtOnce(ctx context.Context, _ pd.Client, _ string) error {
	calls := &recorder{called: map[string]bool{}}
	c, err := connect(ctx, opt.WithGRPCDialOptions(
		grpc.WithChainUnaryInterceptor(calls.unary), grpc.WithChainStreamInterceptor(calls.stream)))
	if err != nil {
		return err
	}
	defer c.Close()
	// Uses each stream that the client opens by itself.
	_, tsErr := timestamp(ctx, c)
	_, regionErr := c.GetRegion(ctx, []byte("a"))
	_, tokensErr := c.AcquireTokenBuckets(ctx, &resource_manager.TokenBucketsRequest{})

	calls.Lock()
	defer calls.Unlock()
	for _, method := range []string{"/meta_storagepb.MetaStorage/Get", "/pdpb.PD/QueryRegion"} {
		if !calls.called[method] {
			return fmt.Errorf("the client did not call %s", method)
		}
	}
	return errors.Join(append(calls.failures, tsErr, regionErr, tokensErr)...)
}
