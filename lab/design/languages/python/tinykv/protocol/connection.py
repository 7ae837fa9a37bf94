"""The lines to and from the tester. Invariant: no other code can read or write them by accident."""

import json
import os
import sys
from typing import Any

VERSION = 1
STDIN, STDOUT, STDERR = 0, 1, 2

Fields = dict[str, Any]
"""A JSON object from the tester."""

# Faster than `json.loads`, which also searches for white space around the object.
_parse = json.JSONDecoder().raw_decode


class Connection:
    """Takes over standard input and output. From then on, `print` writes to standard error and `input` gets nothing."""

    def __init__(self) -> None:
        self._input = os.fdopen(os.dup(STDIN), "rb")
        self._output = os.fdopen(os.dup(STDOUT), "wb")
        self._waiting: list[bytes] = []
        with open(os.devnull, "rb") as nothing:
            os.dup2(nothing.fileno(), STDIN)
        os.dup2(STDERR, STDOUT)
        # Buffered by line, because the tester ends the process without notice.
        sys.stdout = sys.stderr = os.fdopen(
            STDERR, "w", buffering=1, encoding="utf-8", errors="backslashreplace", closefd=False
        )

    def receive(self) -> Fields:
        """Returns the tester's next line, and flushes the output before it waits for one. Exits if there is none."""
        if not self._waiting:
            self._output.flush()
            lines = self._input.read1()
            if not lines:
                sys.exit(0)
            if not lines.endswith(b"\n"):
                lines += self._input.readline()
            self._waiting = lines.splitlines()[::-1]
        fields: Fields = _parse(self._waiting.pop().decode())[0]
        return fields

    def send(self, line: str) -> None:
        self._output.write(f"{line}\n".encode())

    def send_return(self, value: str | None) -> None:
        """Returns from a call. `value` is its result as JSON, if it has one."""
        if value is None:
            self._output.write(b'{"op":"return"}\n')
        else:
            self.send(f'{{"op":"return","value":{value}}}')

    def greet(self, project: str) -> None:
        """Handles the first call. The tester checks the version."""
        tested = self.receive()["project"]
        if tested != project:
            sys.exit(f"The tests are for {tested}, but this program runs {project}. Use `python3 -m tinykv {tested}`.")
        self.send_return(str(VERSION))
