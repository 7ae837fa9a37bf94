"""Raft's messages, entries and snapshots, under the names that they have in TiKV's protocol `eraftpb`.

Every number is an `int` from 0 to 2**64 - 1. Create the objects with keyword arguments.
"""

from dataclasses import dataclass, field
from enum import Enum


class ConfChangeType(Enum):
    """What a conf change does to its node."""

    AddNode = 0
    RemoveNode = 1


@dataclass(slots=True)
class ConfChange:
    """Adds or removes the voter `node_id`. `id` and `context` belong to the application: pass them on unchanged."""

    change_type: ConfChangeType
    node_id: int
    id: int = 0
    context: bytes = b""


class EntryType(Enum):
    """Whether an entry holds a command or a conf change."""

    EntryNormal = 0
    EntryConfChange = 1


@dataclass(slots=True)
class Entry:
    """One entry of the log. An `EntryConfChange` has `change` in place of `data`."""

    entry_type: EntryType = EntryType.EntryNormal
    term: int = 0
    index: int = 0
    data: bytes = b""
    change: ConfChange | None = None


@dataclass(slots=True)
class HardState:
    """A node's current term, its vote in that term (0 for none), and a commit index."""

    term: int = 0
    vote: int = 0
    commit: int = 0


@dataclass(slots=True)
class ConfState:
    """A configuration: the ids of the voters."""

    voters: list[int] = field(default_factory=list)


@dataclass(slots=True)
class SnapshotMetadata:
    """The index and term of the last entry that a snapshot covers, and the configuration at that index."""

    index: int = 0
    term: int = 0
    conf_state: ConfState = field(default_factory=ConfState)


@dataclass(slots=True)
class Snapshot:
    """The state machine at `metadata.index`. Only the application interprets `data`."""

    data: bytes = b""
    metadata: SnapshotMetadata = field(default_factory=SnapshotMetadata)


class MessageType(Enum):
    """What a message means."""

    MsgAppend = 3
    MsgAppendResponse = 4
    MsgRequestVote = 5
    MsgRequestVoteResponse = 6
    MsgSnapshot = 7
    MsgHeartbeat = 8
    MsgHeartbeatResponse = 9
    MsgTimeoutNow = 14
    MsgReadIndex = 15
    MsgReadIndexResp = 16
    # For the optional pre-vote.
    MsgRequestPreVote = 17
    MsgRequestPreVoteResponse = 18


@dataclass(slots=True)
class Message:
    """What one node tells another. The specification says which fields each type uses; its `from` is `from_` here."""

    msg_type: MessageType
    to: int = 0
    from_: int = 0
    term: int = 0
    log_term: int = 0
    index: int = 0
    commit: int = 0
    reject: bool = False
    reject_hint: int = 0
    entries: list[Entry] = field(default_factory=list)
    context: bytes = b""
    snapshot: Snapshot | None = None
