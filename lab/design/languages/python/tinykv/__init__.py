"""The given code. Read `rpc.py` for the RPC project, and `raft.py` and `eraftpb.py` for Raft."""

# This file runs first, so it has only syntax that every version of Python accepts.
import sys

MINIMUM_PYTHON = (3, 15)

if sys.version_info < MINIMUM_PYTHON:
    TOO_OLD = "This lab needs Python {0[0]}.{0[1]} or later, but {1} is {2[0]}.{2[1]}. Put a newer python3 on PATH."
    sys.exit(TOO_OLD.format(MINIMUM_PYTHON, sys.executable, sys.version_info))
