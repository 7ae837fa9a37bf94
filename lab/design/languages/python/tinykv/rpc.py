"""The interface of your client and server. docs/lab/design/rpc-spec.md specifies the behaviour.

You implement `Client` and `Server`. The tests implement their hosts, and call one method at a time.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Get:
    """Returns the key's value, or `None` if the key is absent."""

    key: str


@dataclass(frozen=True, slots=True)
class Put:
    """Sets the key's value. Returns `None`."""

    key: str
    value: str


@dataclass(frozen=True, slots=True)
class Delete:
    """Makes the key absent. Returns `None`."""

    key: str


@dataclass(frozen=True, slots=True)
class CompareAndSwap:
    """Sets the value if the key holds `expected` (`None`: is absent). Either way, returns what it held before."""

    key: str
    expected: str | None
    value: str


Command = Get | Put | Delete | CompareAndSwap
"""What an application asks of the store."""

Disk = dict[str, str]
"""The server's disk: the contents of each record, by name. You choose both. A new disk is empty."""


class ClientHost(ABC):
    """Everything that a client can do to its surroundings."""

    @abstractmethod
    def send(self, message: str) -> None:
        """Sends a message to the server. The network may lose, delay, duplicate or reorder it."""

    @abstractmethod
    def complete(self, result: str | None) -> None:
        """Gives the application the result of its command."""


class Client(ABC):
    """The library through which one application uses the store."""

    @abstractmethod
    def submit(self, host: ClientHost, command: Command) -> None:
        """The application submits a command. Its previous one has completed."""

    @abstractmethod
    def receive(self, host: ClientHost, message: str) -> None:
        """A message from the server has arrived."""

    @abstractmethod
    def tick(self, host: ClientHost) -> None:
        """10 ms have passed. In milestone 1 there is nothing to do."""


class ServerHost(ABC):
    """Everything that the server can do to its surroundings. It can crash before or after any of these calls."""

    @abstractmethod
    def send(self, client: int, message: str) -> None:
        """Sends a message to a client, over the same network."""

    @abstractmethod
    def write(self, records: Sequence[tuple[str, str | None]]) -> None:
        """Sets the records, which are pairs of name and contents, in order; `None` deletes one.

        The write is atomic, and durable on return.
        """


class Server(ABC):
    """The key-value store."""

    @abstractmethod
    def receive(self, host: ServerHost, client: int, message: str) -> None:
        """A message from the client with this id, a number below 2**32, has arrived."""


StartClient = Callable[[], Client]
"""`start_client()` creates a client."""

StartServer = Callable[[Disk], Server]
"""`start_server(disk)` starts or restarts the server from the contents of its disk."""


def command_to_dict(command: Command) -> dict[str, str | None]:
    """Returns a form of the command that `json.dumps` accepts."""
    match command:
        case Get(key):
            return {"kind": "get", "key": key}
        case Put(key, value):
            return {"kind": "put", "key": key, "value": value}
        case Delete(key):
            return {"kind": "delete", "key": key}
        case CompareAndSwap(key, expected, value):
            return {"kind": "compare_and_swap", "key": key, "expected": expected, "value": value}
    raise TypeError(f"command_to_dict takes a Get, Put, Delete or CompareAndSwap, not {command!r}")


def command_from_dict(fields: dict[str, Any]) -> Command:
    """Reverses `command_to_dict`."""
    match fields:
        case {"kind": "get", "key": key}:
            return Get(key)
        case {"kind": "put", "key": key, "value": value}:
            return Put(key, value)
        case {"kind": "delete", "key": key}:
            return Delete(key)
        case {"kind": "compare_and_swap", "key": key, "value": value}:
            return CompareAndSwap(key, fields.get("expected"), value)
    raise ValueError(f"command_from_dict takes a result of command_to_dict, not {fields!r}")
