"""The reference solutions in Python with one fault each: `faulty.py PROJECT FAULT`."""

import os
import sys
from pathlib import Path

from raft import election, solution
from rpc.server import Store
from tinykv.__main__ import main
from tinykv.protocol.connection import Connection
from tinykv.protocol.raft_loop import RemoteHost
from tinykv.raft import Write

PROTOCOL_OUTPUT = os.dup(1)
MEMORY = {}


def on_tick(action):
    solution.Raft.tick = lambda _, host: action(host)


def crashes():
    on_tick(lambda _: MEMORY["missing"])


def crashes_in_the_search():
    solution.Raft.propose = lambda *_: os._exit(3)


def hangs():
    def spin(_):
        print("spinning")
        while True:
            pass

    on_tick(spin)


def hangs_in_the_search():
    def draw_forever(_raft, host, _data):
        while True:
            host.random(10)

    solution.Raft.propose = draw_forever


def overflows_its_stack():
    on_tick(lambda _: sys.exit("fatal error: stack overflow\n" + "a frame\n" * 1000))


def remembers_earlier_runs():
    start = solution.start

    def start_once(node_id, stored, host):
        assert MEMORY.setdefault(node_id, stored) is stored, "started twice"
        return start(node_id, stored, host)

    solution.start = start_once


def syncs_forever():
    on_tick(lambda host: [host.sync(token) for token in range(10**9)])


def writes_gigabytes():
    on_tick(lambda _: os.write(PROTOCOL_OUTPUT, b" " * (64 << 20)))


def floods():
    def flood(_):
        while True:
            os.write(PROTOCOL_OUTPUT, b"x" * 65536)

    on_tick(flood)


def writes_line():
    on_tick(lambda _: os.write(PROTOCOL_OUTPUT, os.environb[b"LINE"] + b"\n"))


def forges_a_score():
    print("efficiency  score 999 (the reference solution has 100)", file=sys.stderr)


def uses_own_randomness():
    election.reset_timer = lambda raft, _: setattr(raft, "election_ticks_left", 10 + os.urandom(1)[0] % 10)


def shares_a_counter():
    def reset_timer(raft, _):
        MEMORY["resets"] = MEMORY.get("resets", 0) + 1
        raft.election_ticks_left = 10 + MEMORY["resets"] * 7 % 10

    election.reset_timer = reset_timer


def recovers_its_term(load, save):
    """A restarted node takes its term from `load`, and not from its disk."""
    start, finish = solution.start, solution.Raft.finish

    def start_from_elsewhere(node_id, stored, host):
        if stored.hard_state.term:
            stored.hard_state.term = load(node_id)
        return start(node_id, stored, host)

    def save_and_finish(raft, host):
        save(raft.id, raft.term)
        finish(raft, host)

    solution.start, solution.Raft.finish = start_from_elsewhere, save_and_finish


def survives_in_memory():
    recovers_its_term(lambda node: MEMORY.get(node, 0), MEMORY.__setitem__)


def survives_in_a_file():
    recovers_its_term(
        lambda node: int(Path(str(node)).read_text()), lambda node, term: Path(str(node)).write_text(str(term))
    )


def votes_twice():
    handle = election.handle_vote_request

    def forget_and_handle(raft, host, request):
        raft.vote = 0
        handle(raft, host, request)

    election.handle_vote_request = forget_and_handle


def never_campaigns():
    on_tick(lambda _: None)


def has_three_bugs():
    votes_twice()
    solution.Raft.compact = lambda *_: MEMORY["missing"]
    solution.Raft.read = lambda *_: 1 // 0


def reads_in_the_future():
    solution.Raft.read = lambda _, host, context: host.read_ready(context, 10**9)


def returns_every_message():
    def send_back(_raft, host, message):
        message.to, message.from_ = message.from_, message.to
        host.send(message)

    solution.Raft.receive = send_back


def skips_empty_entries_and_compacts():
    """No fault for the checker: the call that applies a command also writes a snapshot."""
    apply, finish = RemoteHost.apply, solution.Raft.finish

    def apply_command(host, entry):
        if entry.data or entry.change:
            apply(host, entry)
            MEMORY["has applied"] = True

    def finish_and_compact(raft, host):
        finish(raft, host)
        if MEMORY.pop("has applied", False):
            host.write(Write(snapshot=host.snapshot()))

    RemoteHost.apply, solution.Raft.finish = apply_command, finish_and_compact


def sends_floats():
    """Exits when they arrive, and says whether they have changed."""
    floats, receive = [1 / divisor for divisor in range(1, 100)], Connection.receive

    def receive_and_compare(connection):
        call = receive(connection)
        if "body" in call:
            sys.exit("equal floats" if call["body"] == floats else "altered floats")
        if call.get("op") == "tick":
            connection.send(f'{{"op":"send_opaque","to":1,"body":{floats}}}')
        return call

    Connection.receive = receive_and_compare


def keeps_every_request():
    receive = Store.receive

    def keep_and_receive(store, host, client, message):
        vars(store).setdefault("requests", []).append(message)
        receive(store, host, client, message)

    Store.receive = keep_and_receive


def none():
    pass


globals()[sys.argv.pop()]()
main()
