"""The conversion of values, and the errors for wrong ones."""

import json
import unittest
from dataclasses import fields, is_dataclass
from unittest.mock import Mock, patch

from tinykv import eraftpb
from tinykv.protocol import raft_decode, raft_encode
from tinykv.protocol.raft_loop import RemoteHost, proposal_result
from tinykv.protocol.rpc_loop import RemoteClientHost, RemoteServerHost
from tinykv.raft import Write

CHANGE = eraftpb.ConfChange(eraftpb.ConfChangeType.RemoveNode, 8, 9, b"change")
ENTRIES = [
    eraftpb.Entry(term=10, index=11, data=bytes(range(256))),
    eraftpb.Entry(eraftpb.EntryType.EntryConfChange, 12, 13, change=CHANGE),
]
SNAPSHOT = eraftpb.Snapshot(b"state", eraftpb.SnapshotMetadata(14, 15, eraftpb.ConfState([16, 17])))
MESSAGE = eraftpb.Message(eraftpb.MessageType.MsgAppend, 2**64 - 1, 2, 3, 4, 5, 6, True, 7, ENTRIES, b"?", SNAPSHOT)
WRITE = Write(eraftpb.HardState(1, 2, 3), SNAPSHOT, ENTRIES)


def all_fields(value):
    if isinstance(value, list):
        for item in value:
            yield from all_fields(item)
    elif is_dataclass(value):
        for field in fields(value):
            yield value, field
            yield from all_fields(getattr(value, field.name))


class ValuesTest(unittest.TestCase):
    def test_every_field_survives_the_conversion(self):
        for message in [MESSAGE, eraftpb.Message(eraftpb.MessageType.MsgHeartbeat)]:
            self.assertEqual(raft_decode.message(json.loads(raft_encode.message(message, ""))), message)
        stored = raft_decode.stored(json.loads(raft_encode.write(WRITE, "")))
        self.assertEqual(Write(stored.hard_state, stored.snapshot, stored.entries), WRITE)

    def test_a_wrong_value_in_any_field_is_named(self):
        host = RemoteHost(Mock())
        for method, argument in [(host.send, MESSAGE), (host.write, WRITE)]:
            for owner, field in all_fields(argument):
                for wrong in ["", "1", -1, 1.0, 2**64] + ([] if field.default is None else [None]):
                    with self.subTest(field.name, wrong=wrong), patch.object(owner, field.name, wrong):
                        self.assertRaisesRegex((TypeError, ValueError), f"[.`]{field.name}", method, argument)

    def test_a_wrong_argument_or_result_is_explained(self):
        raft, client, server = RemoteHost(Mock()), RemoteClientHost(Mock()), RemoteServerHost(Mock())
        for reason, *call in [
            ("must be an Entry, but is the bytes", raft.apply, b"command"),
            ("context of read_ready must be bytes", raft.read_ready, "context", 1),
            ("at least 1", raft.random, 0),
            ("None for a rejection, must be an int, but is the bool False", proposal_result, False, "propose"),
            ("must be a str, but is the dict", client.send, {}),
            ("must be a str, but is the bool", client.complete, True),
            ("client of send must be an int", server.send, "1", "message"),
            ("must be a list, but is the dict", server.write, {"name": "contents"}),
            ("must be a pair", server.write, ("ab", "cd")),
        ]:
            with self.subTest(reason):
                self.assertRaisesRegex((TypeError, ValueError), reason, *call)
