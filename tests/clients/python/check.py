"""Every kind of transaction of the official Python client, against a cluster that runs.

Each check prints a line: its name, and "ok" or what went wrong. ../run.sh starts the cluster and says in the environment where it is:

    SCHEDULER   host:port of the scheduler
    TINYKV_CTL  the program tinykv-ctl
    CLUSTER     the script that kills and starts stores

Arguments are words that a check's name must contain one of; none = all checks run.
"""

import os
import random
import sqlite3
import subprocess
import sys
import tempfile
import time

from tikv_client import TransactionClient

SCHEDULER = os.environ["SCHEDULER"]
CHECKS = {}


def check(name):
    """A function that gets a client and a prefix that no other check uses for its keys."""

    def add(function):
        CHECKS[name] = function
        return function

    return add


def connect():
    return TransactionClient.connect([SCHEDULER])


def transact(client, run, pessimistic=False):
    """Runs a transaction and commits it. The client insists that every transaction is ended."""
    txn = client.begin(pessimistic=pessimistic)
    try:
        result = run(txn)
        txn.commit()
        return result
    except BaseException:
        txn.rollback()
        raise


def put(client, pairs):
    def run(txn):
        for key, value in pairs.items():
            txn.put(key, value)

    transact(client, run)


def newest(client):
    return client.snapshot(client.current_timestamp(), False)


def pairs_in(reader, prefix, limit=100):
    """All pairs of a prefix, without it."""
    return [(key[len(prefix):], value) for key, value in reader.scan(prefix, prefix + b"\xff", limit)]


def expect(found, wanted):
    if found != wanted:
        raise AssertionError(f"got {found!r}, expected {wanted!r}")


def refused(run):
    """What `run` is refused with."""
    try:
        run()
    except Exception as error:
        return str(error)
    raise AssertionError("expected an error, but the call succeeded")


def split(*keys):
    for key in keys:
        control("region", "split", "--txn", key.decode())


def control(*args):
    command = [os.environ["TINYKV_CTL"], "--scheduler", SCHEDULER, *args]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def cluster(*args):
    subprocess.run([os.environ["CLUSTER"], *args], check=True, capture_output=True)


@check("optimistic transactions")
def optimistic(client, prefix):
    put(client, {prefix + b"a": b"1", prefix + b"b": b"2", prefix + b"long": b"v" * 3000})
    before = newest(client)

    def change(txn):
        expect(txn.get(prefix + b"a"), b"1")
        txn.delete(prefix + b"a")
        txn.put(prefix + b"b", b"3")
        expect(txn.get(prefix + b"b"), b"3")

    transact(client, change)
    now = newest(client)
    expect([now.get(prefix + key) for key in (b"a", b"b", b"long")], [None, b"3", b"v" * 3000])
    expect(before.get(prefix + b"a"), b"1")
    found = dict(before.batch_get([prefix + b"a", prefix + b"b", prefix + b"never"]))
    expect(found, {prefix + b"a": b"1", prefix + b"b": b"2"})


@check("pessimistic transactions")
def pessimistic(client, prefix):
    key = prefix + b"a"
    put(client, {key: b"1"})
    txn = client.begin(pessimistic=True)
    put(client, {key: b"2"})
    expect(txn.get_for_update(key), b"2")
    txn.put(key, b"3")
    txn.commit()
    expect(newest(client).get(key), b"3")
    txn = client.begin(pessimistic=True)
    txn.lock_keys([key, prefix + b"b"])
    txn.put(key, b"4")
    txn.rollback()
    put(client, {prefix + b"b": b"1"})
    expect(newest(client).get(key), b"3")


@check("write conflicts")
def conflicts(client, prefix):
    key = prefix + b"a"
    first, second = client.begin(), client.begin()
    first.put(key, b"first")
    second.put(key, b"second")
    second.commit()
    refusal = refused(first.commit)
    first.rollback()
    if "conflict" not in refusal.lower():
        raise AssertionError(f"expected a write conflict, got: {refusal}")
    expect(newest(client).get(key), b"second")


@check("inserts of existing keys")
def inserts(client, prefix):
    transact(client, lambda txn: txn.insert(prefix + b"a", b"1"))
    refusal = refused(lambda: transact(client, lambda txn: txn.insert(prefix + b"a", b"2")))
    if "exist" not in refusal.lower():
        raise AssertionError(f"expected 'key exists' from the second insert, got: {refusal}")


@check("5,000 keys in one transaction")
def many_keys(client, prefix):
    split(prefix + b"01500", prefix + b"03000")
    put(client, {prefix + b"%05d" % i: b"%d" % i for i in range(5_000)})
    reader = newest(client)
    expect(len(reader.scan_keys(prefix, prefix + b"\xff", 10_000)), 5_000)
    expect(reader.get(prefix + b"04999"), b"4999")


@check("scans across regions")
def scans(client, prefix):
    split(prefix + b"c", prefix + b"e")
    put(client, {prefix + key: key for key in (b"a", b"b", b"c", b"d", b"e", b"f")})
    transact(client, lambda txn: txn.delete(prefix + b"d"))
    expect(pairs_in(newest(client), prefix), [(key, key) for key in (b"a", b"b", b"c", b"e", b"f")])
    keys = newest(client).scan_keys(prefix + b"b", prefix + b"e", 100, include_start=False, include_end=True)
    expect(list(keys), [prefix + b"c", prefix + b"e"])


@check("locks of a crashed client")
def abandoned_locks(client, prefix):
    key = prefix + b"a"
    put(client, {key: b"1"})
    subprocess.run([sys.executable, __file__, "--die-with-lock-on", key.decode()], check=True)
    expect(newest(client).get(key), b"1")
    # A lock lives for 20 s. The client itself waits for a shorter time and then gives up.
    deadline = time.monotonic() + 60
    while True:
        try:
            return put(client, {key: b"2"})
        except Exception:
            if time.monotonic() > deadline:
                raise


def die_with_lock_on(key):
    txn = connect().begin(pessimistic=True)
    txn.lock_keys([key])
    os._exit(0)


@check("SQLite mirror, stopped and resumed")
def mirror(client, prefix):
    """cmd/tinykv/examples/mirror.py, which goes on from where it was."""
    here = os.path.dirname(os.path.abspath(__file__))
    program = os.path.join(here, "../../../cmd/tinykv/examples/mirror.py")
    tinykv = os.path.join(os.path.dirname(os.environ["TINYKV_CTL"]), "tinykv")
    with tempfile.TemporaryDirectory() as folder:
        copy = os.path.join(folder, "copy.db")

        def update():
            arguments = [copy, "--scheduler", SCHEDULER, prefix.decode(), "--until", "now"]
            subprocess.run([sys.executable, program, *arguments], env={**os.environ, "TINYKV": tinykv}, check=True)
            pairs = sqlite3.connect(copy).execute("SELECT key, value FROM pairs ORDER BY key").fetchall()
            return [(key.encode().removeprefix(prefix), value) for key, value in pairs]

        put(client, {prefix + b"a": b"1", prefix + b"b": b"2"})
        expect(update(), [(b"a", "1"), (b"b", "2")])
        put(client, {prefix + b"b": b"3", prefix + b"c": b"4"})
        transact(client, lambda txn: txn.delete(prefix + b"a"))
        expect(update(), [(b"b", "3"), (b"c", "4")])


@check("transactions while a store is killed")
def faults(client, prefix):
    accounts = [prefix + b"%02d" % i for i in range(12)]
    split(accounts[4], accounts[8])
    put(client, {account: b"100" for account in accounts})

    def transfer(txn):
        source, target = sorted(random.sample(accounts, 2))
        less, more = int(txn.get_for_update(source)) - 1, int(txn.get_for_update(target)) + 1
        txn.put(source, b"%d" % less)
        txn.put(target, b"%d" % more)

    def transfers():
        """Some that succeed. What fails may have been committed all the same; the total does not tell."""
        deadline, left = time.monotonic() + 60, 20
        while left:
            try:
                transact(client, transfer, pessimistic=True)
                left -= 1
            except Exception:
                if time.monotonic() > deadline:
                    raise
        expect(sum(int(value) for _, value in pairs_in(newest(client), prefix)), 1200)

    transfers()
    cluster("kill", "2")
    try:
        transfers()
    finally:
        cluster("start", "2")
    transfers()


def main():
    if sys.argv[1:2] == ["--die-with-lock-on"]:
        die_with_lock_on(sys.argv[2].encode())
    client, failed = connect(), 0
    for number, (name, run) in enumerate(CHECKS.items()):
        if len(sys.argv) > 1 and not any(word in name for word in sys.argv[1:]):
            continue
        begin, outcome = time.monotonic(), "ok"
        try:
            run(client, b"python-%02d-%d/" % (number, time.time_ns()))
        except BaseException as error:
            outcome, failed = f"FAILED: {type(error).__name__}: {error}", failed + 1
        print(f"python     {name:<42} {time.monotonic() - begin:6.2f} s  {outcome}", flush=True)
    sys.stdout.flush()
    # The client's threads do not survive the interpreter's usual end.
    os._exit(1 if failed else 0)


if __name__ == "__main__":
    main()
