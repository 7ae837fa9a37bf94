"""Your Raft node. Start with docs/lab/design/raft.md and python.md, and add modules and classes as you see fit."""

from tinykv.raft import Host, Node, Stored


def start(node_id: int, stored: Stored, host: Host) -> Node:
    """Starts or restarts the node `node_id` from the contents of its disk."""
    raise NotImplementedError("milestone 1: return an instance of your subclass of `Node`")
