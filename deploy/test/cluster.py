"""The cluster in TINYKV_SCHEDULER as its clients see it: its state, and a writer that checks for lost writes."""

import json
import logging
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from commands import retry, run, start, stop, wait_until

REGIONS = 24
# Room for an election on a busy machine, and less than the 20 s after which the client gives up on a write.
MAX_PAUSE_SECONDS = 15


def control(arguments: str) -> Any:
    return json.loads(run(f"tinykv-ctl --json {arguments}"))


def store_id(host: str) -> int:
    [found] = [store["store"] for store in control("store list") if store["address"].startswith(host)]
    return int(found)


def incomplete_regions() -> list[int]:
    """The regions with fewer than three voters on running stores. Independent of `can-stop`, which it checks."""
    running = {store["store"] for store in control("store list") if store["state"] == "Up"}
    regions = control("region list")
    assert len(regions) >= REGIONS, regions

    def voters(region: int) -> set[int]:
        return {peer["store"] for peer in control(f"region show {region}")["peers"] if peer["role"] == "Voter"}

    return [it["region"] for it in regions if len(running & voters(it["region"])) < 3]


def split_regions() -> None:
    for region in range(1, REGIONS):
        run(f"tinykv-ctl region split --txn key/{region:02}")


def check_status_addresses() -> None:
    stores = control("store list")
    assert stores
    for store in stores:
        assert store["status_port"].split(":")[0] == store["address"].split(":")[0], store
        run(f"curl --fail --silent --show-error http://{store['status_port']}/ready")


def check_json_log(log: str) -> None:
    assert [json.loads(line) for line in log.splitlines()], "the log is empty"


def recorded_backups() -> list[tuple[str, str]]:
    return [(it["scope"], it["kind"]) for it in control("status")["backups"]["list"]]


def check_contents(expected: dict[str, str], flags: str = "") -> None:
    assert expected, "no write was acknowledged"
    lines = run(f"tinykv {flags} scan --prefix key/ --limit 1000000 --json").splitlines()
    stored = {pair["key"]: pair["value"] for pair in map(json.loads, lines)}
    lost = [key for key, value in expected.items() if stored.get(key) != value]
    assert not lost, f"{len(lost)} of {len(expected)} acknowledged writes are lost, such as {lost[:5]}"


def check_restore(arguments: str, expected: dict[str, str]) -> None:
    """Restores a backup into a new cluster."""
    cluster = start("restored-cluster", "tinykv up --port 30000 --data-dir /var/lib/volumes/restored")
    flags = "--scheduler 127.0.0.1:30000"
    retry(f"tinykv {flags} scan --count")
    run(f"tinykv {flags} restore {arguments}")
    check_contents(expected, flags)
    stop(cluster)


class Writer:
    """Commits new keys to all regions in turn. Like an application, it keeps its client until a write fails."""

    def __init__(self) -> None:
        self.acknowledged: dict[str, str] = {}
        self._attempts = 0
        self._last_success = time.monotonic()
        self._longest_pause = 0.0
        threading.Thread(target=self._write_forever, daemon=True).start()

    def _write_forever(self) -> None:
        while True:
            try:
                self._write_until_failure()
            except BrokenPipeError:
                logging.warning("the writer's client has exited")

    def _write_until_failure(self) -> None:
        pipe = subprocess.PIPE
        with subprocess.Popen(["tinykv"], stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True) as shell:
            assert shell.stdin and shell.stdout
            while True:
                time.sleep(0.2)
                self._attempts += 1
                key, value = f"key/{self._attempts % REGIONS:02}/{self._attempts}", str(time.time_ns())
                print(f"begin\nput {key} {value}\ncommit", file=shell.stdin, flush=True)
                response = shell.stdout.readline()
                if not response.startswith("committed at"):
                    logging.warning("the write of %s has failed: %s", key, response)
                    return
                now = time.monotonic()
                self._longest_pause = max(self._longest_pause, now - self._last_success)
                self._last_success = now
                self.acknowledged[key] = value

    def wait_for_progress(self) -> None:
        target = len(self.acknowledged) + REGIONS
        wait_until("writes succeed", lambda: len(self.acknowledged) >= target)

    def _check_availability(self) -> None:
        assert self._longest_pause < MAX_PAUSE_SECONDS, f"no write succeeded for {self._longest_pause:.0f} s"

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Writes may pause during this step, but none may be lost."""
        self._check_availability()
        before = self._longest_pause
        yield
        self.wait_for_progress()
        self._longest_pause = before

    def verify(self) -> str:
        """Checks every write so far, and the pauses since the last call. Returns a summary."""
        self.wait_for_progress()
        expected = self.acknowledged.copy()
        check_contents(expected)
        self._check_availability()
        pause, self._longest_pause = self._longest_pause, 0.0
        return f"{len(expected)} writes verified, longest unplanned pause {pause:.1f} s"


@dataclass
class Suite:
    """The tests of one engine. Each scenario starts from a healthy cluster, and leaves one."""

    first_start: Callable[[], None]
    scenarios: dict[str, Callable[[Writer], None]]
    # A script that prints the state and the logs after a failure.
    diagnosis: str
