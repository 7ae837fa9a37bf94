"""Runs shell commands, reads those of the manual, and waits for conditions. Every wait has a deadline."""

import logging
import re
import subprocess
import textwrap
import time
from collections.abc import Callable
from pathlib import Path

DEADLINE_SECONDS = 300
LOGS = Path("/shared/logs")


class CommandError(Exception):
    """A command that had to succeed has failed."""


def attempt(script: str, stdin: str = "", seconds: int = DEADLINE_SECONDS) -> subprocess.CompletedProcess[str]:
    logging.info("$ %s", script)
    command = ["bash", "-euo", "pipefail", "-c", script]
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, errors="replace", timeout=seconds)
    logging.info("exit code %d\n%s%s", result.returncode, result.stdout[:2000], result.stderr[-2000:])
    return result


def run(script: str, stdin: str = "", seconds: int = DEADLINE_SECONDS) -> str:
    """Returns the output of a script that must succeed."""
    result = attempt(script, stdin, seconds)
    if result.returncode != 0:
        raise CommandError(f"exit code {result.returncode}: {script}\n{result.stdout[-2000:]}{result.stderr[-2000:]}")
    return result.stdout.strip()


def start(name: str, command: str) -> subprocess.Popen[bytes]:
    """Starts a daemon, which ends with the sandbox at the latest."""
    logging.info("$ %s &", command)
    with (LOGS / f"{name}.log").open("ab") as log:
        return subprocess.Popen(["bash", "-c", f"exec {command}"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def stop(daemon: subprocess.Popen[bytes]) -> None:
    daemon.terminate()
    daemon.wait(DEADLINE_SECONDS)


def wait_until(what: str, condition: Callable[[], object], seconds: int = DEADLINE_SECONDS) -> None:
    """A failed command counts as a false condition."""
    deadline = time.monotonic() + seconds
    while True:
        cause = None
        try:
            if condition():
                return
        except CommandError as error:
            cause = error
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s until {what}") from cause
        time.sleep(1)


def retry(script: str) -> None:
    wait_until(f"`{script}` succeeds", lambda: run(script) is not None)


def stays_true(what: str, condition: Callable[[], object], seconds: int) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        assert condition(), f"expected that {what}"
        time.sleep(1)


def replaced(text: str, old: str, new: str) -> str:
    assert old in text, f"{old!r} is not in:\n{text}"
    return text.replace(old, new)


def edit(file: Path, old: str, new: str) -> None:
    file.write_text(replaced(file.read_text(), old, new))


def manual(page: str, text: str) -> str:
    """The one code block of a page in docs/ that contains the text."""
    blocks = re.findall(r"^ *```\w[^\n]*\n(.*?)^ *```$", Path(f"docs/{page}.md").read_text(), re.MULTILINE | re.DOTALL)
    found = [block for block in blocks if text in block]
    assert len(found) == 1, f"docs/{page}.md has {len(found)} code blocks with {text!r}"
    return textwrap.dedent(found[0]).strip()
