"""A node's state in memory. Invariant: `Leader.followers` has exactly the other voters, in the order of their ids."""

from collections import deque
from dataclasses import dataclass

from tinykv.eraftpb import Message, MessageType
from tinykv.raft import Stored

from .log import Log
from .outbox import Outbox


class Progress:
    """What a leader knows of one follower."""

    def __init__(self, next_index: int) -> None:
        # The highest index that the follower has acknowledged in this term.
        self.matched = 0
        # The highest round of heartbeats that it has responded to.
        self.read_round = 0
        self.next = next_index
        self.sent_commit = 0
        # Whether the leader is searching for the index at which the logs match. It then sends one message at a time.
        self.is_probing = True
        # Whether a message is due even without new entries: a probe, or a check that no entries were lost.
        self.is_due = True


@dataclass(slots=True)
class Transfer:
    """A leader transfer in progress."""

    target: int
    ticks: int = 0


@dataclass(slots=True)
class Read:
    """A read that a client of the node `origin` wants, and the round of heartbeats that it waits for."""

    round: int
    origin: int
    context: bytes


class Follower:
    def __init__(self, leader: int | None = None) -> None:
        self.leader = leader


class Candidate:
    def __init__(self) -> None:
        self.votes: set[int] = set()


class Leader:
    def __init__(self) -> None:
        self.followers: dict[int, Progress] = {}
        self.transfer: Transfer | None = None
        # The last round of heartbeats that has started.
        self.read_round = 0
        self.reads: deque[Read] = deque()
        self.ticks_since_heartbeat = 0


class State:
    def __init__(self, node_id: int, stored: Stored) -> None:
        self.id = node_id
        self.term = stored.hard_state.term
        # The candidate that got this node's vote in `term`, or 0.
        self.vote = stored.hard_state.vote
        self.log = Log(stored.snapshot, stored.entries)
        self.commit = max(stored.hard_state.commit, self.log.snapshot_index)
        self.applied = self.log.snapshot_index
        # The configuration at `applied`.
        self.voters = set(stored.snapshot.metadata.conf_state.voters)
        self.role: Follower | Candidate | Leader = Follower()
        self.election_ticks_left = 0
        self.outbox = Outbox(stored.hard_state)

    def queue(self, kind: MessageType, to: int) -> Message:
        """Queues a message of the current term, and returns it for the caller to set its other fields."""
        message = Message(kind, to, self.id, self.term)
        self.outbox.queued.append(message)
        return message

    def other_voters(self) -> list[int]:
        return sorted(self.voters - {self.id})
