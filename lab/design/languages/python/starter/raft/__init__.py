"""Your Raft node. The tests start it through `solution.py`."""
