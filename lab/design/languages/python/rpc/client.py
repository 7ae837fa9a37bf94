"""The client. Invariant: all requests for one command have the same sequence number, higher than any before."""

from tinykv.rpc import Client, ClientHost, Command

from .messages import Request, Response

RETRY_TICKS = 10


class RetryingClient(Client):
    def __init__(self) -> None:
        self.sequence = 0
        self.pending: Command | None = None
        self.ticks_since_send = 0

    def submit(self, host: ClientHost, command: Command) -> None:
        self.sequence += 1
        self.pending = command
        self.send_pending(host)

    def receive(self, host: ClientHost, message: str) -> None:
        response = Response.decode(message)
        if response.sequence == self.sequence and self.pending is not None:
            self.pending = None
            host.complete(response.result)

    def tick(self, host: ClientHost) -> None:
        self.ticks_since_send += 1
        if self.ticks_since_send >= RETRY_TICKS:
            self.send_pending(host)

    def send_pending(self, host: ClientHost) -> None:
        self.ticks_since_send = 0
        if self.pending is not None:
            host.send(Request(self.sequence, self.pending).encode())
