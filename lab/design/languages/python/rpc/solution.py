"""A client numbers its commands and retries, and the server remembers each client's last one."""

from tinykv.rpc import Client, Disk, Server

from .client import RetryingClient
from .server import Store


def start_client() -> Client:
    """Creates a client."""
    return RetryingClient()


def start_server(disk: Disk) -> Server:
    """Starts or restarts the server from the contents of its disk."""
    return Store(disk)
