"""Passes the tester's calls to Raft nodes, and their host calls to the tester."""

from binascii import a2b_base64

from tinykv.eraftpb import Entry, Message, Snapshot
from tinykv.protocol import raft_decode as decode
from tinykv.protocol import raft_encode as encode
from tinykv.protocol.connection import Connection
from tinykv.protocol.values import binary, number, wrong_type
from tinykv.raft import Host, Node, Start, Write


class RemoteHost(Host):
    """Acts for whichever node the tester is calling."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def send(self, message: Message) -> None:
        self._connection.send(f'{{"op":"send","message":{encode.message(message, "the argument of send")}}}')

    def write(self, write: Write) -> None:
        self._connection.send(f'{{"op":"write","write":{encode.write(write, "the argument of write")}}}')

    def sync(self, token: int) -> None:
        self._connection.send(f'{{"op":"sync","token":{number(token, "the token of sync")}}}')

    def apply(self, entry: Entry) -> None:
        self._connection.send(f'{{"op":"apply","entry":{encode.entry(entry, "the argument of apply")}}}')

    def snapshot(self) -> Snapshot:
        self._connection.send('{"op":"snapshot"}')
        return decode.snapshot(self._connection.receive()["value"])

    def restore(self, snapshot: Snapshot) -> None:
        self._connection.send(f'{{"op":"restore","snapshot":{encode.snapshot(snapshot, "the argument of restore")}}}')

    def read_ready(self, context: bytes, index: int) -> None:
        self._connection.send(
            f'{{"op":"read_ready","context":{binary(context, "the context of read_ready")},'
            f'"index":{number(index, "the index of read_ready")}}}'
        )

    def random(self, bound: int) -> int:
        if bound == 0:
            raise ValueError("the bound of random must be at least 1, but is 0")
        self._connection.send(f'{{"op":"random","bound":{number(bound, "the bound of random")}}}')
        value: int = self._connection.receive()["value"]
        return value


def proposal_result(index: object, method: str) -> str:
    return "null" if index is None else number(index, f"the result of {method}, unless it is None for a rejection,")


def serve(connection: Connection, start: Start) -> None:
    """Handles calls until the input ends."""
    host = RemoteHost(connection)
    nodes: dict[int, Node] = {}
    while True:
        call = connection.receive()
        handle = call["node"]
        result = None
        # The most frequent calls come first.
        match call["op"]:
            case "receive":
                nodes[handle].receive(host, decode.message(call["message"]))
            case "tick":
                nodes[handle].tick(host)
            case "synced":
                nodes[handle].synced(host, call["token"])
            case "propose":
                result = proposal_result(nodes[handle].propose(host, a2b_base64(call["data"])), "propose")
            case "read":
                nodes[handle].read(host, a2b_base64(call["context"]))
            case "compact":
                nodes[handle].compact(host)
            case "transfer_leader":
                nodes[handle].transfer_leader(host, call["target"])
            case "propose_conf_change":
                index = nodes[handle].propose_conf_change(host, decode.conf_change(call["change"]))
                result = proposal_result(index, "propose_conf_change")
            case "start":
                node = start(call["id"], decode.stored(call["stored"]), host)
                if not isinstance(node, Node):
                    raise wrong_type(node, "the result of start", "an instance of a subclass of Node")
                nodes[handle] = node
            case "stop":
                del nodes[handle]
            case unknown:
                raise ValueError(f"unknown call {unknown!r}: use the tester that belongs to this handout")
        connection.send_return(result)
