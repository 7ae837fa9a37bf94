// Splits the file system's region, finds its leader, and kills and restarts stores.

package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"

	"github.com/juicedata/juicefs/pkg/meta"
	"github.com/tikv/client-go/v2/txnkv"
)

type cluster struct{ *txnkv.Client }

func connectToCluster() cluster {
	client, err := txnkv.NewClient(strings.Split(setting("SCHEDULERS_AT"), ","))
	must(err, "connect to the cluster")
	return cluster{client}
}

// inodeKey returns the key of an inode's attributes. Keys sort by the inode's lowest byte.
func inodeKey(inode meta.Ino) []byte {
	return append(binary.LittleEndian.AppendUint64([]byte(volume+"\xfdA"), uint64(inode)), 'I')
}

// splitInodes spreads the inodes over three regions, so that JuiceFS uses async commit as well as one-phase commit.
func (c cluster) splitInodes() {
	txn, err := c.Begin()
	must(err, "begin a transaction")
	_, err = txn.Get(context.Background(), inodeKey(meta.RootInode))
	must(err, "find the root inode; check inodeKey against JuiceFS's key layout")
	_, err = c.SplitRegions(context.Background(), [][]byte{inodeKey(0x40), inodeKey(0xa0)}, false, nil)
	must(err, "split the region")
}

// leaderOf returns the store that leads the inode's region, by its name in scripts/cluster.sh.
func (c cluster) leaderOf(inode meta.Ino) string {
	region, err := c.GetPDClient().GetRegion(context.Background(), inodeKey(inode))
	must(err, "find the region of inode %d", inode)
	store, err := c.GetPDClient().GetStore(context.Background(), region.Leader.GetStoreId())
	must(err, "find the leader of region %d", region.Meta.Id)
	address, err := netip.ParseAddrPort(store.Address)
	must(err, "parse the address of store %d", store.Id)
	firstPort, err := strconv.Atoi(setting("STORE_PORT"))
	must(err, "parse STORE_PORT")
	return fmt.Sprintf("store-%d", int(address.Port())-firstPort+1)
}

func control(command, member string) {
	output, err := exec.Command(setting("CLUSTER"), command, member).CombinedOutput()
	must(err, "%s %s (%s)", command, member, output)
}
