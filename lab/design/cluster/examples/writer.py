"""Writes 100 keys in ten seconds with TiKV's official Python client, and reads them back. Kill a node meanwhile."""

import os
import sys
import time

from tikv_client import RawClient  # type: ignore[import-not-found]

client = RawClient.connect([sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:2479"])
value = time.ctime().encode()
keys = [b"count/%03d" % number for number in range(100)]

for key in keys:
    started = time.monotonic()
    client.put(key, value)
    print(f"{key.decode()} took {(time.monotonic() - started) * 1000:4.0f} ms", flush=True)
    time.sleep(0.1)

stored = dict(client.batch_get(keys))
lost = [key for key in keys if stored.get(key) != value]
if lost:
    sys.exit(f"Acknowledged writes are lost: {lost}")
print(f"All {len(keys)} acknowledged writes are there.", flush=True)
# The client's threads can crash the interpreter during its normal shutdown.
os._exit(0)
