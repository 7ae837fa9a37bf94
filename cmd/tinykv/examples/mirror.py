#!/usr/bin/env python3
"""Mirrors a cluster's transactional data into a SQLite file, one whole transaction at a time.

Usage: mirror.py FILE [ARGUMENTS OF `tinykv watch`]

    mirror.py copy.db --scheduler 127.0.0.1:2379 user/

The program `tinykv` must be on the PATH, or named by the environment variable TINYKV. You can stop the mirror at any
time: it commits changes together with their resolved timestamp, and the next run resumes from that checkpoint. No
change is missed or applied twice. A file mirrors one keyspace, and the mirror does not resume in another.
"""

import hashlib
import json
import os
import sqlite3
import subprocess
import sys


def mirror(path, arguments):
    copy = sqlite3.connect(path, isolation_level=None)
    copy.execute("CREATE TABLE IF NOT EXISTS pairs (key TEXT PRIMARY KEY, value TEXT NOT NULL)")
    copy.execute("CREATE TABLE IF NOT EXISTS complete (id INTEGER PRIMARY KEY, up_to INTEGER NOT NULL)")
    known = copy.execute("SELECT up_to FROM complete").fetchone()
    # The file's header holds the keyspace's id plus 1, or 0 for the data outside all keyspaces.
    (keyspace,) = copy.execute("PRAGMA user_version").fetchone()
    begin = ["--from", str(known[0])] if known else ["--all"]
    if not any(argument.startswith("--name") for argument in arguments):
        # A name makes the cluster keep the changes for a day while the mirror is down.
        begin += ["--name", "mirror_" + hashlib.sha256(os.fsencode(os.path.abspath(path))).hexdigest()[:12]]
    command = [os.environ.get("TINYKV", "tinykv"), "watch", "--json", *begin, *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as feed:
        copy.execute("BEGIN")
        for line in feed.stdout:
            news = json.loads(line)
            if "resolved_ts" in news:
                watched = int(news.get("keyspace_id", -1)) + 1
                if known and watched != keyspace:
                    feed.terminate()
                    sys.exit(f"mirror.py: {path} mirrors another keyspace; use the same --keyspace, or a new file")
                copy.execute(f"PRAGMA user_version = {watched}")
                copy.execute("REPLACE INTO complete VALUES (1, ?)", [news["resolved_ts"]])
                copy.execute("COMMIT")
                copy.execute("BEGIN")
            elif news["value"] is None:
                copy.execute("DELETE FROM pairs WHERE key = ?", [news["key"]])
            else:
                copy.execute("REPLACE INTO pairs VALUES (?, ?)", [news["key"], news["value"]])
        copy.execute("ROLLBACK")
    return feed.returncode


if __name__ == "__main__":
    if {"-h", "--help"} & set(sys.argv[1:]):
        print(__doc__, end="")
        sys.exit(0)
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        print("mirror.py: the first argument must be the SQLite file; see --help", file=sys.stderr)
        sys.exit(2)
    sys.exit(mirror(sys.argv[1], sys.argv[2:]))
