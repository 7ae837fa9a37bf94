package rpc

import "lab/tinykv"

const retryTicks = 10

// retryingClient gives all requests for one command the same sequence number, higher than any before.
type retryingClient struct {
	sequence       uint64
	pending        *tinykv.Command
	ticksSinceSend int
}

func (c *retryingClient) Submit(host tinykv.ClientHost, command tinykv.Command) {
	c.sequence++
	c.pending = &command
	c.sendPending(host)
}

func (c *retryingClient) Receive(host tinykv.ClientHost, message string) {
	received := decode[response](message)
	if received.Sequence == c.sequence && c.pending != nil {
		c.pending = nil
		host.Complete(received.Result)
	}
}

func (c *retryingClient) Tick(host tinykv.ClientHost) {
	c.ticksSinceSend++
	if c.ticksSinceSend >= retryTicks {
		c.sendPending(host)
	}
}

func (c *retryingClient) sendPending(host tinykv.ClientHost) {
	c.ticksSinceSend = 0
	if c.pending != nil {
		host.Send(encode(request{Sequence: c.sequence, Command: *c.pending}))
	}
}
