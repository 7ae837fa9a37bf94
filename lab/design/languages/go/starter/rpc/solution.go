// Package rpc is your client and server. Start with docs/lab/design/rpc.md and go.md, and add files and types as you
// see fit.
package rpc

import "lab/tinykv"

// client implements [tinykv.Client]; tinykv/rpc.go describes each method.
type client struct{}

// StartClient creates a client.
func StartClient() tinykv.Client {
	return &client{}
}

func (c *client) Submit(host tinykv.ClientHost, command tinykv.Command) {
	panic("not implemented: client.Submit (milestone 1)")
}

func (c *client) Receive(host tinykv.ClientHost, message string) {
	panic("not implemented: client.Receive (milestone 1)")
}

func (c *client) Tick(host tinykv.ClientHost) {
	// There is nothing to do until milestone 2.
}

// server implements [tinykv.Server].
type server struct{}

// StartServer starts or restarts the server from the contents of its disk, which you can ignore until milestone 3.
func StartServer(disk tinykv.Disk) tinykv.Server {
	return &server{}
}

func (s *server) Receive(host tinykv.ServerHost, clientID uint32, message string) {
	panic("not implemented: server.Receive (milestone 1)")
}
