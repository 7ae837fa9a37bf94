// Package rpc is the reference solution: a client numbers its commands and retries, and the server remembers each
// client's last one.
package rpc

import (
	"encoding/json"

	"lab/tinykv"
)

// StartClient creates a client.
func StartClient() tinykv.Client {
	return &retryingClient{}
}

// StartServer starts or restarts the server from the contents of its disk.
func StartServer(disk tinykv.Disk) tinykv.Server {
	return recoverStore(disk)
}

type request struct {
	Sequence uint64         `json:"sequence"`
	Command  tinykv.Command `json:"command"`
}

type response struct {
	Sequence uint64  `json:"sequence"`
	Result   *string `json:"result"`
}

func encode(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err) // strings and numbers can be serialised
	}
	return string(text)
}

func decode[T any](text string) T {
	var value T
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		panic(err) // neither the network nor the disk corrupts data
	}
	return value
}
