package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"path"
	"strings"

	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

// A gRPC proxy in front of every scheduler and store. It replaces their addresses in responses with its own.
type proxy struct {
	addresses map[string]string // by the member's address
	servers   []*grpc.Server
	intercept func(request) ([]byte, error)
}

func (p *proxy) start(members []member) error {
	p.addresses = map[string]string{}
	for _, target := range members {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		address := listener.Addr().String()
		if len(address) != len(target.address) {
			return fmt.Errorf("cannot replace %s with %s: their lengths differ", target.address, address)
		}
		p.addresses[target.address] = address
		relay := func(_ any, client grpc.ServerStream) error { return p.relay(client, target) }
		server := grpc.NewServer(grpc.ForceServerCodec(undecoded{}), grpc.UnknownServiceHandler(relay))
		p.servers = append(p.servers, server)
		go server.Serve(listener)
	}
	return nil
}

func (p *proxy) stop() {
	for _, server := range p.servers {
		server.Stop()
	}
}

// Forwards each message as a call of its own. That suits streams of timestamps and batches too.
func (p *proxy) relay(client grpc.ServerStream, target member) error {
	method, _ := grpc.MethodFromServerStream(client)
	agent := strings.Join(metadata.ValueFromIncomingContext(client.Context(), "user-agent"), " ")
	for {
		r := request{target: target, method: method, agent: agent}
		if err := client.RecvMsg(&r.body); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		response, err := p.intercept(r)
		if err != nil {
			return err
		}
		for theirs, ours := range p.addresses {
			response = bytes.ReplaceAll(response, []byte(theirs), []byte(ours))
		}
		if err := client.SendMsg(&response); err != nil {
			return err
		}
	}
}

type request struct {
	target        member
	method, agent string
	body          []byte
}

func (r request) isBatch() bool { return path.Base(r.method) == "BatchCommands" }

// Whether it calls this method, directly or in a batch.
func (r request) calls(method string) bool {
	var batch tikvpb.BatchCommandsRequest
	if r.isBatch() && batch.Unmarshal(r.body) == nil {
		return strings.Contains(batch.String(), "<"+strings.TrimPrefix(method, "Kv")+":<")
	}
	return path.Base(r.method) == method
}

// Sends it with the client's user agent, by which a store chooses the form of an unknown outcome.
func (r request) send(ctx context.Context) ([]byte, error) {
	plain := grpc.WithTransportCredentials(insecure.NewCredentials())
	connection, err := grpc.NewClient("passthrough:///"+r.target.address, plain, grpc.WithUserAgent(r.agent))
	if err != nil {
		return nil, err
	}
	defer connection.Close()
	kind := &grpc.StreamDesc{ClientStreams: r.isBatch(), ServerStreams: true}
	stream, err := connection.NewStream(ctx, kind, r.method, grpc.ForceCodec(undecoded{}))
	if err != nil {
		return nil, err
	}
	if err := stream.SendMsg(&r.body); err != nil {
		return nil, err
	}
	var response []byte
	if !r.isBatch() {
		err := stream.RecvMsg(&response)
		return response, err
	}
	var batch tikvpb.BatchCommandsRequest
	var merged tikvpb.BatchCommandsResponse
	for err = batch.Unmarshal(r.body); err == nil; err = merged.Unmarshal(response) {
		if len(merged.Responses) == len(batch.Requests) {
			return merged.Marshal()
		}
		if err := stream.RecvMsg(&response); err != nil {
			return nil, err
		}
	}
	return nil, err
}

// Whether a store's response to it has a region error, which is field 1 of every response.
func (r request) wasRejected(response []byte) bool {
	var batch tikvpb.BatchCommandsResponse
	if r.isBatch() && batch.Unmarshal(response) == nil {
		return strings.Contains(batch.String(), "region_error:")
	}
	return r.target.isStore && bytes.HasPrefix(response, []byte{1<<3 | 2})
}

// Whether the result reports an unknown outcome, in any form.
func (r request) wasUndetermined(response []byte, err error) bool {
	var batch tikvpb.BatchCommandsResponse
	if r.isBatch() && batch.Unmarshal(response) == nil && strings.Contains(batch.String(), "responses:<>") {
		return true
	}
	text := fmt.Sprint(string(response), err)
	return strings.Contains(text, "result undetermined") || strings.Contains(text, "etcdserver: request timed out")
}

// A codec that leaves messages as bytes.
type undecoded struct{}

func (undecoded) Name() string                        { return "proto" }
func (undecoded) Marshal(message any) ([]byte, error) { return *message.(*[]byte), nil }
func (undecoded) Unmarshal(data []byte, message any) error {
	*message.(*[]byte) = bytes.Clone(data)
	return nil
}
