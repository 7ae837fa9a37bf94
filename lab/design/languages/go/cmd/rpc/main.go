// Command rpc connects your client and server to the tester.
package main

import (
	"lab/rpc"
	"lab/tinykv"
)

func main() {
	tinykv.ServeRPC(rpc.StartClient, rpc.StartServer)
}
