// The official Go client against the design track's cluster. scripts/test-my-cluster.sh runs it.
//
// Arguments: the gateway's address, and the cluster's data directory.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/tikv/client-go/v2/rawkv"
)

var ctx = context.Background()

func main() {
	client := must(rawkv.NewClientWithOpts(ctx, os.Args[1:2])).SetAtomicForCAS(true)
	check(client.DeleteRange(ctx, []byte("a"), []byte("z")))
	commands(client)
	refusals(client)
	killedLeader(client)
	shell("kill gateway\nstart gateway")
	expect(`"7"`, must(client.Get(ctx, []byte("d"))))
}

func commands(client *rawkv.Client) {
	check(client.BatchPut(ctx, words("a b c x y"), words("1 2 3 4 5")))
	expect(`["1" "" "4"]`, must(client.BatchGet(ctx, words("a d x"))))
	check(client.Delete(ctx, []byte("a")))
	check(client.BatchDelete(ctx, words("y")))
	check(client.DeleteRange(ctx, []byte("c"), []byte("x")))
	swap := func(expected []byte, value string) string {
		previous, swapped, err := client.CompareAndSwap(ctx, []byte("d"), expected, []byte(value))
		check(err)
		return fmt.Sprintf("%s/%t", previous, swapped)
	}
	expect(`["/true" "6/false" "6/true"]`, []string{swap(nil, "6"), swap(nil, "0"), swap([]byte("6"), "7")})
	keys, values, err := client.Scan(ctx, nil, nil, 10)
	check(err)
	expect(`["b" "d" "x" "2" "7" "4"]`, append(keys, values...))
}

func refusals(client *rawkv.Client) {
	refused := func(feature string, err error) {
		if err == nil || !strings.Contains(err.Error(), "does not support "+feature) {
			panic(fmt.Sprintf("%s: got %v instead of a refusal", feature, err))
		}
	}
	refused("TTL", client.PutWithTTL(ctx, []byte("b"), []byte("0"), 5))
	refused("TTL", client.BatchPutWithTTL(ctx, words("b"), words("0"), []uint64{5}))
	_, err := client.GetKeyTTL(ctx, []byte("b"))
	refused("TTL", err)
	_, err = client.BatchGet(ctx, words("b"), rawkv.SetColumnFamily("lock"))
	refused("column families", err)
	_, _, err = client.ReverseScan(ctx, []byte("z"), []byte("a"), 10)
	refused("reverse scans", err)
	_, err = client.Checksum(ctx, []byte("a"), []byte("z"))
	refused("checksums", err)
	expect(`"2"`, must(client.Get(ctx, []byte("b"))))
}

// The writers never pause, so the leader dies with puts in flight. None may fail or be lost.
func killedLeader(client *rawkv.Client) {
	var writers sync.WaitGroup
	var isKilled atomic.Bool
	for writer := range 8 {
		writers.Go(func() {
			var keys [][]byte
			for remaining := 10; remaining > 0; {
				key := fmt.Appendf(nil, "e%d-%d", writer, len(keys))
				check(client.Put(ctx, key, key))
				keys = append(keys, key)
				if isKilled.Load() {
					remaining--
				}
			}
			expect(fmt.Sprintf("%q", keys), must(client.BatchGet(ctx, keys)))
		})
	}
	leader := firstLeader()
	shell(fmt.Sprint("kill ", leader))
	isKilled.Store(true)
	writers.Wait()
	shell(fmt.Sprint("start ", leader))
}

func firstLeader() int {
	for row := range strings.Lines(shell("get a\nregions")) {
		if column := slices.Index(strings.Fields(row), "leader"); column >= 0 {
			return column - 1
		}
	}
	panic("no region has a leader")
}

func shell(input string) string {
	command := exec.Command(os.Args[2]+"/my-cluster", "--data", os.Args[2], "shell")
	command.Stdin, command.Stderr = strings.NewReader(input), os.Stderr
	return string(must(command.Output()))
}

func words(text string) (list [][]byte) {
	for word := range strings.FieldsSeq(text) {
		list = append(list, []byte(word))
	}
	return list
}

func expect(quoted string, value any) {
	if got := fmt.Sprintf("%q", value); got != quoted {
		panic(fmt.Sprintf("got %s instead of %s", got, quoted))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
