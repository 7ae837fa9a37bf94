"""Runs kube-apiserver on loopback, and sends it requests. It has no cloud provider, tracing or webhook to contact."""

import json
import secrets
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http import HTTPStatus
from http.client import HTTPConnection, HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
DEADLINE_SECONDS = 180
Object = dict[str, Any]


class StatusError(Exception):
    """The response has an error status."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"status {status}: {message}")
        self.status = status


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {DEADLINE_SECONDS} s until {what}")
        time.sleep(0.1)


def is_leader(scheduler: str) -> bool:
    with closing(HTTPConnection(scheduler, timeout=DEADLINE_SECONDS)) as connection:
        connection.request("GET", "/status")
        return bool(json.load(connection.getresponse())["leads"])


class ApiServer:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.token = secrets.token_hex()
        with socket.create_server((HOST, 0)) as probe:
            self.port: int = probe.getsockname()[1]

    @contextmanager
    def running(self, program: str, schedulers: list[str], log: Path) -> Iterator[None]:
        self.directory.mkdir(mode=0o700)
        tokens, key = self.directory / "tokens.csv", self.directory / "accounts.key"
        tokens.write_text(f"{self.token},admin,admin,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True)
        command = [
            program,
            "--etcd-servers=" + ",".join(f"http://{address}" for address in schedulers),
            f"--bind-address={HOST}",
            f"--advertise-address={HOST}",
            # The other reconcilers reject a loopback address.
            "--endpoint-reconciler-type=none",
            f"--secure-port={self.port}",
            f"--cert-dir={self.directory}",
            f"--token-auth-file={tokens}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=test",
            "--service-cluster-ip-range=10.96.0.0/24",
        ]
        # The empty environment names no proxy and no telemetry collector.
        with log.open("wb") as output, subprocess.Popen(command, env={}, stdout=output, stderr=output) as process:
            try:
                wait_until("kube-apiserver is ready", lambda: process.poll() is not None or self.is_ready())
                assert process.poll() is None, f"kube-apiserver has exited; see {log}"
                yield
            finally:
                process.kill()

    def is_ready(self) -> bool:
        try:
            with self.open("GET", "/readyz"):
                return True
        except (OSError, StatusError):
            return False

    @contextmanager
    def open(self, method: str, path: str, body: Object | None = None) -> Iterator[HTTPResponse]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.directory / "apiserver.crt")
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        with closing(HTTPSConnection(HOST, self.port, timeout=DEADLINE_SECONDS, context=context)) as connection:
            connection.request(method, path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            if response.status >= HTTPStatus.BAD_REQUEST:
                raise StatusError(response.status, f"{method} {path}: {response.read().decode()}")
            yield response

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        with self.open(method, path, body) as response:
            return dict(json.load(response))

    def watch(self, path: str, query: str) -> Iterator[tuple[str, Object]]:
        """Yields the type and the object of each event. The stream must not end."""
        with self.open("GET", f"{path}?watch=true&{query}") as response:
            for event in map(json.loads, response):
                if event["type"] == "ERROR":
                    raise StatusError(event["object"]["code"], event["object"]["message"])
                yield event["type"], event["object"]
        raise AssertionError(f"the watch of {path} has ended")
