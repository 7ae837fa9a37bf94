"""Passes the tester's calls to clients and servers, and their host calls to the tester."""

from collections.abc import Sequence

from tinykv.protocol.connection import Connection
from tinykv.protocol.memory import measure
from tinykv.protocol.values import items, number, optional_text, text, wrong_type
from tinykv.rpc import Client, ClientHost, Server, ServerHost, StartClient, StartServer, command_from_dict


class RemoteClientHost(ClientHost):
    """Acts for whichever client the tester is calling."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def send(self, message: str) -> None:
        self._connection.send(f'{{"op":"send","message":{text(message, "the message of send")}}}')

    def complete(self, result: str | None) -> None:
        self._connection.send(f'{{"op":"complete","result":{optional_text(result, "the argument of complete")}}}')


class RemoteServerHost(ServerHost):
    """Acts for whichever server the tester is calling."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def send(self, client: int, message: str) -> None:
        self._connection.send(
            f'{{"op":"send","client":{number(client, "the client of send")},'
            f'"message":{text(message, "the message of send")}}}'
        )

    def write(self, records: Sequence[tuple[str, str | None]]) -> None:
        encoded = ",".join(encode_record(record) for record in items(records, "the argument of write"))
        self._connection.send(f'{{"op":"write","records":[{encoded}]}}')


def encode_record(record: object) -> str:
    match record:
        case (name, contents):
            return f"[{text(name, 'the name of a record')},{optional_text(contents, 'the contents of a record')}]"
    raise wrong_type(record, "a record", "a pair (name, contents)")


def serve(connection: Connection, start_client: StartClient, start_server: StartServer) -> None:
    """Handles calls until the input ends."""
    client_host, server_host = RemoteClientHost(connection), RemoteServerHost(connection)
    clients: dict[int, Client] = {}
    servers: dict[int, Server] = {}
    while True:
        call = connection.receive()
        handle = call["node"]
        result = None
        match call["op"]:
            case "tick":
                clients[handle].tick(client_host)
            case "receive" if handle in servers:
                servers[handle].receive(server_host, call["client"], call["message"])
            case "receive":
                clients[handle].receive(client_host, call["message"])
            case "submit":
                clients[handle].submit(client_host, command_from_dict(call["command"]))
            case "start_client":
                client = start_client()
                if not isinstance(client, Client):
                    raise wrong_type(client, "the result of start_client", "an instance of a subclass of Client")
                clients[handle] = client
            case "start_server":
                server = start_server(call["disk"])
                if not isinstance(server, Server):
                    raise wrong_type(server, "the result of start_server", "an instance of a subclass of Server")
                servers[handle] = server
            case "measure":
                result = str(measure(servers[handle] if handle in servers else clients[handle]))
            case "stop" if handle in servers:
                del servers[handle]
            case "stop":
                del clients[handle]
            case unknown:
                raise ValueError(f"unknown call {unknown!r}: use the tester that belongs to this handout")
        connection.send_return(result)
