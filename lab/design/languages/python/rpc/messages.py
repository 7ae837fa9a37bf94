"""Requests and responses, and their form as strings."""

import json
from dataclasses import dataclass

from tinykv.rpc import Command, command_from_dict, command_to_dict


@dataclass(slots=True)
class Request:
    sequence: int
    command: Command

    def encode(self) -> str:
        return json.dumps({"sequence": self.sequence, "command": command_to_dict(self.command)})

    @staticmethod
    def decode(text: str) -> Request:
        fields = json.loads(text)
        return Request(fields["sequence"], command_from_dict(fields["command"]))


@dataclass(slots=True)
class Response:
    sequence: int
    result: str | None

    def encode(self) -> str:
        return json.dumps({"sequence": self.sequence, "result": self.result})

    @staticmethod
    def decode(text: str) -> Response:
        return Response(**json.loads(text))
