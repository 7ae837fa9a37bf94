"""The main program inside a sandbox: starts one engine, and runs scenarios under a writer until one fails.

Usage: scenarios.py image | ENGINE [SCENARIO ...]
"""

import logging
import socket
import sys
import time
from pathlib import Path

import compose
import image
import kubernetes
import systemd
from cluster import Writer, split_regions
from commands import LOGS, attempt, retry, run

SUITES = {"compose": compose.SUITE, "systemd": systemd.SUITE, "kubernetes": kubernetes.SUITE}


def check_sandbox() -> None:
    if socket.gethostname() != "node" or Path.cwd() != Path("/tree") or run("ip -4 route; ip -6 route show default"):
        sys.exit("error: this program starts engines, so it runs only in its sandbox; use `make test-deployments`")
    for path in ("/sys", "/proc/sys"):
        assert run(f"findmnt --noheadings --output VFS-OPTIONS {path}").startswith("ro,"), f"{path} is writable"
    if (result := attempt("tinykv-server --version")).returncode != 0:
        sys.exit(f"error: the programs must run on Debian 12, as in the image; build them there\n{result.stderr}")


def run_suite(engine: str, names: list[str]) -> None:
    suite = SUITES[engine]
    writer = None
    for name in ["first-start", *names]:
        print(f"==> {engine}/{name}")
        logging.info("======== %s", name)
        began = time.monotonic()
        try:
            if writer is None:
                suite.first_start()
                writer = Writer()
                split_regions()
            else:
                suite.scenarios[name](writer)
            retry("tinykv-ctl health")
            summary = writer.verify()
        except Exception:
            print(f"    FAILED; to repeat it: make test-deployments ONLY={engine}/{name}")
            attempt(f"set +e; (tinykv-ctl status; {suite.diagnosis}) &>{LOGS}/{engine}-failure.log")
            raise
        print(f"    passed in {time.monotonic() - began:.0f} s: {summary}")


def main() -> None:
    engine, *names = sys.argv[1:]
    check_sandbox()
    logging.basicConfig(filename=LOGS / f"{engine}.log", level="INFO", format="%(asctime)s %(message)s", force=True)
    if engine == "image":
        print("==> building the image")
        image.build()
    else:
        run_suite(engine, names)


if __name__ == "__main__":
    main()
