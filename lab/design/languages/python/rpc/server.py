"""The server. Invariant: a command's effect and response reach the disk in one write, before the response is sent."""

from tinykv.rpc import Command, CompareAndSwap, Delete, Disk, Get, Put, Server, ServerHost

from .messages import Request, Response

DATA_PREFIX = "data/"
SESSION_PREFIX = "session/"

Records = list[tuple[str, str | None]]


class Store(Server):
    def __init__(self, disk: Disk) -> None:
        self.data: dict[str, str] = {}
        # Each client's last response. A client has one command at a time, so it needs no earlier one.
        self.sessions: dict[int, Response] = {}
        for name, contents in disk.items():
            if name.startswith(DATA_PREFIX):
                self.data[name.removeprefix(DATA_PREFIX)] = contents
            else:
                self.sessions[int(name.removeprefix(SESSION_PREFIX))] = Response.decode(contents)

    def receive(self, host: ServerHost, client: int, message: str) -> None:
        request = Request.decode(message)
        response = self.sessions.get(client)
        if response is None or request.sequence > response.sequence:
            result, records = self.execute(request.command)
            response = self.sessions[client] = Response(request.sequence, result)
            host.write([*records, (f"{SESSION_PREFIX}{client}", response.encode())])
        host.send(client, response.encode())

    def execute(self, command: Command) -> tuple[str | None, Records]:
        """Returns the command's result, and the records that make its effect durable."""
        match command:
            case Get(key):
                return self.data.get(key), []
            case Put(key, value):
                return None, self.set(key, value)
            case Delete(key):
                return None, self.set(key, None)
            case CompareAndSwap(key, expected, value):
                previous = self.data.get(key)
                return previous, self.set(key, value) if previous == expected else []

    def set(self, key: str, value: str | None) -> Records:
        if value is None:
            self.data.pop(key, None)
        else:
            self.data[key] = value
        return [(DATA_PREFIX + key, value)]
