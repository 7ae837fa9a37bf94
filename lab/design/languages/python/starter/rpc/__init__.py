"""Your client and server. The tests start them through `solution.py`."""
