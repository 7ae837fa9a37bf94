"""`measure` against the limit of the RPC project, whose test gives each client 2,500 commands."""

import io
import json
import logging
import unittest
from collections import defaultdict, deque

from tinykv.protocol.memory import measure
from tinykv.rpc import Get

LIMIT = 16 * 1024
KEYS = [f"{number:016}" for number in range(2_500)]


class Holder:
    def __init__(self, state):
        self.state = state
        self.callback = self.__init__


class MemoryTest(unittest.TestCase):
    def test_bounded_designs_fit(self):
        response = json.dumps({"sequence": 2_500, "result": KEYS[0]})
        for name, state in {
            "64 responses for each client": [{n: json.loads(response) for n in range(64)} for _ in range(2)],
            "100 sessions in advance": [Holder(None) for _ in range(100)],
            "a factory": defaultdict(lambda: Holder(None)),
            "a generator": (number for number in range(10)),
            "tools": [json, json.JSONDecoder(), json.dumps, print, logging.getLogger("server")],
        }.items():
            with self.subTest(name):
                self.assertLess(measure(Holder(state)), LIMIT)

    def test_something_for_each_command_does_not_fit(self):
        text = "".join(KEYS)
        for name, state in {
            "sequence numbers": set(range(len(KEYS))),
            "tombstones": dict.fromkeys(KEYS),
            "empty results": deque(None for _ in KEYS),
            "a key": {text: None},
            "a slot": Get(text),
            "a closure": lambda: text,
            "bytes": bytearray(text.encode()),
            "a stream": io.StringIO(text),
        }.items():
            with self.subTest(name):
                self.assertGreater(measure(Holder(state)), LIMIT)
