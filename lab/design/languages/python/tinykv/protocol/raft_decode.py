"""Converts the tester's JSON objects to Raft's types. The tester omits a field that has its default.

The arguments are positional because keywords make it slower to create an object.
"""

from binascii import a2b_base64

from tinykv.eraftpb import (
    ConfChange,
    ConfChangeType,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
)
from tinykv.protocol.connection import Fields
from tinykv.raft import Stored

_MESSAGE_TYPES = dict(MessageType.__members__)
_ENTRY_TYPES = dict(EntryType.__members__)


def message(fields: Fields) -> Message:
    return Message(
        _MESSAGE_TYPES[fields["msg_type"]],
        fields.get("to", 0),
        fields.get("from", 0),
        fields.get("term", 0),
        fields.get("log_term", 0),
        fields.get("index", 0),
        fields.get("commit", 0),
        fields.get("reject", False),
        fields.get("reject_hint", 0),
        [entry(item) for item in fields["entries"]] if "entries" in fields else [],
        a2b_base64(fields["context"]) if "context" in fields else b"",
        snapshot(fields["snapshot"]) if "snapshot" in fields else None,
    )


def entry(fields: Fields) -> Entry:
    return Entry(
        _ENTRY_TYPES[fields.get("entry_type", "EntryNormal")],
        fields.get("term", 0),
        fields.get("index", 0),
        a2b_base64(fields.get("data", "")),
        conf_change(fields["change"]) if "change" in fields else None,
    )


def conf_change(fields: Fields) -> ConfChange:
    return ConfChange(
        ConfChangeType[fields["change_type"]],
        fields.get("node_id", 0),
        fields.get("id", 0),
        a2b_base64(fields.get("context", "")),
    )


def hard_state(fields: Fields) -> HardState:
    return HardState(fields.get("term", 0), fields.get("vote", 0), fields.get("commit", 0))


def snapshot(fields: Fields) -> Snapshot:
    return Snapshot(a2b_base64(fields.get("data", "")), metadata(fields["metadata"]))


def metadata(fields: Fields) -> SnapshotMetadata:
    conf_state = ConfState(fields["conf_state"].get("voters", []))
    return SnapshotMetadata(fields.get("index", 0), fields.get("term", 0), conf_state)


def stored(fields: Fields) -> Stored:
    entries = [entry(item) for item in fields.get("entries", [])]
    return Stored(hard_state(fields["hard_state"]), snapshot(fields["snapshot"]), entries)
