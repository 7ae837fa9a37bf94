"""Runs the processes of a deployment file on this machine, each with a loopback address and a directory of its own."""

import os
import re
import shlex
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

DEADLINE_SECONDS = 60


@dataclass
class Process:
    """A container or a systemd service, as its file describes it."""

    host: str
    command: list[str]
    # Commands that succeed once the process is ready.
    probes: list[list[str]] = field(default_factory=list)


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {DEADLINE_SECONDS} s for {what}")
        time.sleep(0.2)


class Cluster:
    """Changes only host names and directories in the commands. Ports and all other flags stay as they are."""

    def __init__(self, processes: list[Process], directory: Path) -> None:
        self.processes = processes
        self.directory = directory
        # All of 127.0.0.0/8 is loopback. The process id keeps concurrent runs apart.
        network = f"127.{os.getpid() // 256 % 200 + 1}.{os.getpid() % 256}"
        self.addresses = {process.host: f"{network}.{number}" for number, process in enumerate(processes, 1)}
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        for child in self.running.values():
            child.kill()
            child.wait()
        if failure:
            for log in sorted(self.directory.glob("*.log")):
                print(f"---- {log.name}", *log.read_text().splitlines()[-10:], sep="\n")

    def volume(self, process: Process) -> Path:
        return self.directory / process.host

    def log(self, process: Process) -> Path:
        return self.directory / f"{process.host}.log"

    def localize(self, process: Process, text: str) -> str:
        own = self.addresses[process.host]
        hosts = {**self.addresses, "0.0.0.0": own, "localhost": own, "127.0.0.1": own}

        def address(found: re.Match[str]) -> str:
            if found[1] not in hosts:
                raise LookupError(f"{process.host} uses the host {found[1]}, which its file does not define")
            return hosts[found[1]]

        text = re.sub(r"([\w.-]+)(?=:\d{4,5}\b)", address, text)
        return text.replace("/var/lib/tinykv", str(self.volume(process)))

    def start(self, process: Process) -> None:
        (self.volume(process) / "lost+found").mkdir(parents=True, exist_ok=True)
        command = [self.localize(process, word) for word in process.command]
        with self.log(process).open("ab") as log:
            self.running[process.host] = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.volume(process))

    def succeeds(self, process: Process, command: list[str]) -> bool:
        for host, child in self.running.items():
            assert child.poll() is None, f"{host} exited with {child.returncode}"
        command = [self.localize(process, word) for word in command]
        return subprocess.run(command, capture_output=True, timeout=DEADLINE_SECONDS, check=False).returncode == 0

    def wait_for(self, process: Process) -> None:
        wait_until(
            f"the probes of {process.host}", lambda: all(self.succeeds(process, probe) for probe in process.probes)
        )

    def start_all(self) -> None:
        for process in self.processes:
            self.start(process)
        for process in self.processes:
            self.wait_for(process)

    def stop(self, process: Process) -> None:
        child = self.running[process.host]
        child.terminate()
        assert child.wait(DEADLINE_SECONDS) == 0, f"{process.host} exited with {child.returncode} after SIGTERM"
        del self.running[process.host]

    def stop_all(self) -> None:
        for process in reversed(self.processes):
            self.stop(process)

    def control(self, arguments: str) -> str:
        """Runs tinykv-ctl against the first process, which is a scheduler."""
        scheduler = f"{self.addresses[self.processes[0].host]}:2379"
        command = ["tinykv-ctl", "--scheduler", scheduler, *shlex.split(arguments)]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=DEADLINE_SECONDS, check=True).stdout
