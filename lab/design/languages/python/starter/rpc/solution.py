"""Your client and server. Start with docs/lab/design/rpc.md and python.md, and add modules as you see fit."""

from tinykv.rpc import Client, Disk, Server


def start_client() -> Client:
    """Creates a client."""
    raise NotImplementedError("milestone 1: return an instance of your subclass of `Client`")


def start_server(disk: Disk) -> Server:
    """Starts or restarts the server from the contents of its disk, which you can ignore until milestone 3."""
    raise NotImplementedError("milestone 1: return an instance of your subclass of `Server`")
