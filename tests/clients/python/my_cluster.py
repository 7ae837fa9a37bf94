"""The official Python client against the design track's cluster. scripts/test-my-cluster.sh runs it.

Arguments: the gateway's address, and the cluster's data directory.
"""

import os
import subprocess
import sys
import unittest

from tikv_client import RawClient, TransactionClient

ADDRESS, DATA = sys.argv[1:]


def shell(*commands):
    program = [f"{DATA}/my-cluster", "--data", DATA, "shell"]
    return subprocess.check_output(program, input="\n".join(commands), text=True)


def first_leader():
    rows = (line.split() for line in shell("get a", "regions").splitlines())
    return next(row.index("leader") - 1 for row in rows if "leader" in row)


class RawApi(unittest.TestCase):
    def setUp(self):
        self.client = RawClient.connect([ADDRESS])
        self.client.delete_range(b"")

    def test_commands_across_regions(self):
        pairs = [(b"a", b""), (b"b\0", b"2"), (b"x", b"3"), (b"\xff" * 9, b"4")]
        self.client.batch_put(dict(pairs))
        self.assertEqual([self.client.get(b"a"), self.client.get(b"b")], [b"", None])
        self.assertEqual(self.client.batch_get([b"b", b"x"]), [pairs[2]])
        self.assertEqual(self.client.scan(b"", None, 10), pairs)
        self.assertEqual(self.client.scan(b"b", b"z", 1), [pairs[1]])
        self.client.delete(b"a")
        self.client.delete_range(b"b", b"x")
        self.client.batch_delete([b"\xff" * 9])
        self.assertEqual(self.client.scan_keys(b"", None, 10), [b"x"])

    def test_refusals(self):
        self.assertRaisesRegex(Exception, "column families", self.client.put, b"a", b"1", cf="lock")
        self.assertRaisesRegex(Exception, "column families", self.client.scan, b"a", b"b", 1, cf="lock")
        self.assertRaisesRegex(Exception, "at most", self.client.put, b"a", bytes(1 << 20))
        transactions = TransactionClient.connect([ADDRESS])
        snapshot = transactions.snapshot(transactions.current_timestamp(), pessimistic=False)
        self.assertRaisesRegex(Exception, "without transactions", snapshot.get, b"a")
        self.assertIsNone(self.client.get(b"a"))

    def test_the_example_survives_a_killed_leader(self):
        example = [sys.executable, "lab/design/cluster/examples/writer.py", ADDRESS]
        with subprocess.Popen(example, stdout=subprocess.PIPE, text=True) as writer:
            writer.stdout.readline()
            leader = first_leader()
            shell(f"kill {leader}")
            self.addCleanup(shell, f"start {leader}")
            self.assertIn("All 100 acknowledged writes are there", writer.stdout.read())


result = unittest.main(argv=sys.argv[:1], verbosity=2, exit=False).result
# The client's threads can crash the interpreter during its normal shutdown.
os._exit(0 if result.wasSuccessful() else 1)
