//go:build older

package main

import "github.com/tikv/client-go/v2/txnkv/transaction"

// The last release that has a number, and what many programs still use. Its modules are in older.mod: go build -modfile=older.mod -tags older
const clientName = "client-go 2.0.4"

func valueOf(found []byte) string { return string(found) }

// It has no lower bound.
func iterReverse(txn *transaction.KVTxn, upper, _ []byte) (iterator, error) {
	return txn.IterReverse(upper)
}
