//go:build !older

package main

import (
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// What differs between the newest client and the one in older.go.
const clientName = "client-go"

func valueOf(found kv.ValueEntry) string { return string(found.Value) }

func iterReverse(txn *transaction.KVTxn, upper, lower []byte) (iterator, error) {
	return txn.IterReverse(upper, lower)
}
