// etcd through its Go client.

package main

import (
	"context"
	"time"

	"github.com/pingcap/log"
	clientv3 "go.etcd.io/etcd/client/v3"
)

type etcd struct{ client *clientv3.Client }

func connectEtcd(members []string) (etcd, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: members, DialTimeout: 10 * time.Second, Logger: log.L()})
	return etcd{client}, err
}

func (s etcd) put(ctx context.Context, key, value []byte) error {
	_, err := s.client.Put(ctx, string(key), string(value))
	return err
}

func (s etcd) get(ctx context.Context, key []byte) error {
	_, err := s.revision(ctx, key)
	return err
}

func (s etcd) revision(ctx context.Context, key []byte) (int64, error) {
	found, err := s.client.Get(ctx, string(key))
	if err != nil {
		return 0, err
	}
	if len(found.Kvs) == 0 {
		return 0, errMissing
	}
	return found.Kvs[0].ModRevision, nil
}

func (s etcd) scan(ctx context.Context, start, end []byte) (int, error) {
	found, err := s.client.Get(ctx, string(start), clientv3.WithRange(string(end)))
	if err != nil {
		return 0, err
	}
	return len(found.Kvs), nil
}

// readAndWrite is a get, and a put on the condition that the revision is unchanged.
func (s etcd) readAndWrite(ctx context.Context, key, value []byte) (bool, error) {
	revision, err := s.revision(ctx, key)
	if err != nil {
		return false, err
	}
	isUnchanged := clientv3.Compare(clientv3.ModRevision(string(key)), "=", revision)
	response, err := s.client.Txn(ctx).If(isUnchanged).Then(clientv3.OpPut(string(key), string(value))).Commit()
	return err == nil && response.Succeeded, err
}

func (s etcd) putAll(ctx context.Context, keys, values [][]byte) error {
	puts := make([]clientv3.Op, len(keys))
	for row, key := range keys {
		puts[row] = clientv3.OpPut(string(key), string(values[row]))
	}
	_, err := s.client.Txn(ctx).Then(puts...).Commit()
	return err
}
