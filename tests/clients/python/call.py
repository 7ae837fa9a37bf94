"""Makes one call for ../go/outcomes/main.go, and prints its result."""

import os
import sys

from tikv_client import RawClient, TransactionClient


def call(name, first, second):
    schedulers = [os.environ["SCHEDULER"]]
    if name == "put":
        RawClient.connect(schedulers).put(first, b"mine")
        return
    txn = TransactionClient.connect(schedulers).begin()
    txn.put(first, b"mine")
    txn.put(second, b"mine")
    try:
        txn.commit()
    except Exception:
        if name == "rollback":
            txn.rollback()
        raise


try:
    call(sys.argv[1], sys.argv[2].encode(), sys.argv[3].encode())
    print("ok", flush=True)
except Exception as error:
    print("key error:" if "KeyError" in str(error) else "error:", error, flush=True)
# The client's threads can crash Python's normal exit.
os._exit(0)
