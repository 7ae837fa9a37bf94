"""The interface between your Raft node and its surroundings. docs/lab/design/raft-spec.md specifies the behaviour.

You implement `Node` and a `Start` function. The tests implement `Host`: the network, the disk, the application's state
machine and the source of random numbers. They call one method of a node at a time, and no method blocks.

             tick, receive, synced, propose, ...
    tests ----------------------------------------> your Node
    Host  <----------------------------------------
             send, write, sync, apply, ...

Every object that a node gets is its own, and the host copies its arguments before it returns.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field

from tinykv.eraftpb import ConfChange, Entry, HardState, Message, Snapshot

ELECTION_TICKS = 10
"""An election timeout is a random number of ticks in `range(ELECTION_TICKS, 2 * ELECTION_TICKS)`."""

HEARTBEAT_TICKS = 2
"""A leader contacts every other voter at least once in this many ticks."""

CAMPAIGN_TRANSFER = b"CampaignTransfer"
"""The `context` of a `MsgRequestVote` in an election that `MsgTimeoutNow` started."""


@dataclass(slots=True)
class Stored:
    """The contents of a node's disk."""

    hard_state: HardState = field(default_factory=HardState)
    """The last hard state written; all zeros on a new disk."""

    snapshot: Snapshot = field(default_factory=Snapshot)
    """The last snapshot written. On a new disk its metadata has index 0, term 0 and the group's initial voters."""

    entries: list[Entry] = field(default_factory=list)
    """The log, from the index after the snapshot's."""


@dataclass(slots=True)
class Write:
    """One atomic write: a crash keeps all of its parts or none. The parts take effect in the order of the fields."""

    hard_state: HardState | None = None
    """Replaces the hard state."""

    snapshot: Snapshot | None = None
    """Replaces the snapshot. If the log has an entry with the snapshot's index and term, the entries after it stay and
    the others are deleted. Otherwise the whole log is deleted."""

    entries: list[Entry] = field(default_factory=list)
    """Entries with consecutive indexes. They replace the log from the index of the first one to its end."""


class Host(ABC):
    """Everything that a node can do to its surroundings. A node gets the same host in every call, and may keep it."""

    @abstractmethod
    def send(self, message: Message) -> None:
        """Sends a message to `message.to`. The network may lose, delay, duplicate or reorder it."""

    @abstractmethod
    def write(self, write: Write) -> None:
        """Writes to the disk.

        The write takes no time, and is not durable until a later sync completes. A crash keeps the synced writes and a
        prefix of the others.
        """

    @abstractmethod
    def sync(self, token: int) -> None:
        """Starts to make all earlier writes durable.

        `Node.synced` reports the completion with `token`, a number that is yours to choose. Several syncs may be in
        progress; they complete in the order in which they started.
        """

    @abstractmethod
    def apply(self, entry: Entry) -> None:
        """Applies the next committed entry to the state machine, whatever its type, and even if it is empty."""

    @abstractmethod
    def snapshot(self) -> Snapshot:
        """Returns a snapshot of the state machine as it is now.

        Its metadata has the index and term of the last applied entry, and the voters at that index.
        """

    @abstractmethod
    def restore(self, snapshot: Snapshot) -> None:
        """Replaces the state machine with a snapshot from the leader."""

    @abstractmethod
    def read_ready(self, context: bytes, index: int) -> None:
        """Reports that the read with this context may be served once the state machine has applied `index`.

        The application does the waiting.
        """

    @abstractmethod
    def random(self, bound: int) -> int:
        """Returns a random number in `range(bound)`. `bound` is at least 1."""


class Node(ABC):
    """One node of a Raft group. The tests of a milestone call no method of a later milestone."""

    @abstractmethod
    def tick(self, host: Host) -> None:
        """Milestone 1: one tick of the node's clock has passed."""

    @abstractmethod
    def receive(self, host: Host, message: Message) -> None:
        """Milestone 1: a message from another node has arrived."""

    @abstractmethod
    def synced(self, host: Host, token: int) -> None:
        """Milestone 1: the `Host.sync` with this token has completed."""

    def propose(self, host: Host, data: bytes) -> int | None:
        """Milestone 2: a client proposes a command, which is never empty.

        Returns the index of the new entry, or `None` if the node rejects the proposal.
        """
        raise NotImplementedError("milestone 2: give your node the method `propose`")

    def compact(self, host: Host) -> None:
        """Milestone 4: the application asks the node to replace the applied entries on its disk with a snapshot."""
        raise NotImplementedError("milestone 4: give your node the method `compact`")

    def transfer_leader(self, host: Host, target: int) -> None:
        """Milestone 5: an administrator asks the node to transfer its leadership to `target`."""
        raise NotImplementedError("milestone 5: give your node the method `transfer_leader`")

    def propose_conf_change(self, host: Host, change: ConfChange) -> int | None:
        """Milestone 6: an administrator proposes to add or remove one voter. Returns what `propose` returns."""
        raise NotImplementedError("milestone 6: give your node the method `propose_conf_change`")

    def read(self, host: Host, context: bytes) -> None:
        """Milestone 7: a client wants a linearizable read. The node responds with `Host.read_ready`, now or later.

        `context` is not empty, and no other read on any node ever has the same one.
        """
        raise NotImplementedError("milestone 7: give your node the method `read`")


Start = Callable[[int, Stored, Host], Node]
"""`start(node_id, stored, host)` starts or restarts a node from the contents of its disk. The id is never 0. The state
machine has been reset to `stored.snapshot`."""
