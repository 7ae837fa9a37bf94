"""Runs the scenarios of `make test-deployments`, with one sandbox for each engine, one after the other.

Usage: run.py --check                  only checks the selection in the variable ONLY
       run.py ENGINES SHARED SCRATCH   see scripts/test-deployments.sh

This is the only Python that acts on the host. It creates the scratch directory and the cgroups of a sandbox, and
removes them, also those that a killed run has left.
"""

import errno
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from commands import wait_until
from scenarios import SUITES

CGROUPS = Path("/sys/fs/cgroup")
CPU_WEIGHT_IN_THREADS = 8
# scripts/test-deployments.sh opens it.
INHERITED_LOCK = Path("/proc/self/fd/9")
SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)


def selection() -> dict[str, list[str]]:
    """The selected scenarios of each engine that must start."""
    known = [f"{engine}/{name}" for engine, suite in SUITES.items() for name in ["first-start", *suite.scenarios]]
    words = os.environ.get("ONLY", "").replace(",", " ").split() or list(SUITES)
    for word in words:
        if word not in SUITES and word not in known:
            sys.exit("\n  ".join([f"error: unknown scenario '{word}' in ONLY; choose from:", *SUITES, *known]))
    return {
        engine: [name for name in suite.scenarios if engine in words or f"{engine}/{name}" in words]
        for engine, suite in SUITES.items()
        if any(word.split("/")[0] == engine for word in words)
    }


def create_cgroups(record: Path) -> None:
    """Creates a group below this process's own in each hierarchy, so that its limits still apply."""
    groups = []
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        parent = CGROUPS / (controllers.removeprefix("name=") or "unified") / path.lstrip("/")
        if not parent.is_dir():
            sys.exit(f"error: the cgroup {parent} is not mounted; run the tests on a machine, not in a container")
        groups.append(parent / f"tinykv-deployments-{os.getpid()}")
    record.write_text("".join(f"{group}\n" for group in groups))
    for group in groups:
        group.mkdir()
        for name in ("cpuset.cpus", "cpuset.mems"):
            if (group / name).exists():
                (group / name).write_text((group.parent / name).read_text())
        # By default the whole sandbox would weigh as much as one thread, and starve beside a compiler.
        if (group / "cpu.shares").exists():
            (group / "cpu.shares").write_text(str(CPU_WEIGHT_IN_THREADS * 1024))


def remove_cgroups(record: Path) -> bool:
    """Returns false while the kernel is still ending their processes."""
    try:
        for group in record.read_text().splitlines():
            for directory, _, _ in os.walk(group, topdown=False):
                os.rmdir(directory)
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return False
    return True


def clean_up(scratch: Path) -> None:
    if (scratch / "cgroups").exists():
        wait_until("the sandbox's processes have ended", lambda: remove_cgroups(scratch / "cgroups"))
    if scratch.exists():
        shutil.rmtree(scratch)


def run_in_sandbox(engines: Path, shared: Path, scratch: Path, arguments: list[str]) -> bool:
    clean_up(scratch)
    try:
        scratch.mkdir(mode=0o700)
        if (CGROUPS / "cgroup.controllers").exists():
            if not Path("/run/systemd/system").exists():
                sys.exit("error: with cgroup v2, systemd must delegate a cgroup; run the tests on a host with systemd")
            (scratch / "cgroups").touch()
            properties = ["--property=Delegate=yes", f"--property=CPUWeight={CPU_WEIGHT_IN_THREADS * 100}"]
            launcher, version = ["systemd-run", "--quiet", "--scope", "--collect", *properties], "v2"
        else:
            if not (CGROUPS / "unified").exists():
                sys.exit(f"error: the tests need cgroup v2, alone or at {CGROUPS}/unified; mount it there")
            create_cgroups(scratch / "cgroups")
            launcher, version = [], "v2" if arguments[0] == "systemd" else "v1"
        sandbox = ["bash", str(shared / "tree/deploy/test/sandbox.sh"), "start", *map(str, (engines, shared, scratch))]
        command = [*launcher, *sandbox, version, "python3", "-Bu", "deploy/test/scenarios.py", *arguments]
        # On any exception, this kills the sandbox.
        return subprocess.run(command, stdin=subprocess.DEVNULL, start_new_session=True).returncode == 0
    finally:
        # A second Ctrl-C must not interrupt the clean-up.
        signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        clean_up(scratch)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)


def directories() -> tuple[Path, Path, Path]:
    """A run deletes files in SHARED and SCRATCH, so they must be those that the script has prepared and locked."""
    if len(sys.argv) == 4:
        engines, shared, scratch = map(Path, sys.argv[1:])
        if (
            scratch == Path(f"{shared}.sandbox")
            and (shared / "tree/deploy/test/sandbox.sh").is_file()
            and INHERITED_LOCK.resolve() == Path(f"{shared}.lock").resolve()
        ):
            return engines, shared, scratch
    sys.exit("error: this program deletes files, so it runs only on its own directories; use `make test-deployments`")


def main() -> None:
    selected = selection()
    if sys.argv[1:] == ["--check"]:
        return
    engines, shared, scratch = directories()
    for number in SIGNALS:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        if selected.keys() - {"systemd"} and not run_in_sandbox(engines, shared, scratch, ["image"]):
            sys.exit(f"error: the image was not built; the logs are in {shared}/logs")
        failed = [it for it, names in selected.items() if not run_in_sandbox(engines, shared, scratch, [it, *names])]
    finally:
        for path in set(shared.iterdir()) - {shared / "logs"}:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
    if failed:
        sys.exit(f"error: failed under {', '.join(failed)}; the logs are in {shared}/logs")
    print("==> the deployments work")


if __name__ == "__main__":
    main()
