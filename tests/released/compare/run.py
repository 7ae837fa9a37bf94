"""Runs the commands of the released manuals, and the released tests of the command-line tools, on today's programs.

The programs are those in TINYKV_PROGRAMS, by default target/release. Fails on a difference that
tests/released/command-exceptions.txt does not list, and on a listed one that no longer occurs.
"""

import argparse
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BUILT = ROOT / "target/released"
LOGS = BUILT / "logs"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
PROGRAMS = Path(os.environ.get("TINYKV_PROGRAMS", TARGET / "release")).resolve()
# A job has a private network and private processes: the manuals' addresses reach only its own cluster, and no
# process outlives it. The timeout only ends a job that hangs.
ISOLATE = [
    *shlex.split("unshare --map-root-user --net --pid --mount-proc --kill-child"),
    *["sh", "-c", 'ip link set lo up && timeout --kill-after 10 900 "$@"; exit $?', "sh"],
]


@dataclass(frozen=True)
class Job:
    """A released test, named RELEASE/TEST, or a scenario of manual.sh, named manual/SCENARIO."""

    name: str
    command: list[str | Path]
    directory: Path


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, text=True, stdout=subprocess.PIPE).stdout


def entries(path: Path) -> list[str]:
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


def released_tests(releases: list[str], work: Path) -> list[Job]:
    prefixes = tuple(entries(HERE / "tests.txt"))
    jobs = []
    for release in releases:
        directory = BUILT / f"tests-{release}"
        if not (directory / "processes").is_file():
            remedy = "echo 'the tests are not built; run scripts/released.sh --tests'; exit 1"
            jobs.append(Job(f"{release}/missing", ["sh", "-c", remedy], work))
            continue
        # Some tests derive their scratch directory from their own path.
        copy = work / release / "target/debug/deps"
        shutil.copytree(directory, copy)
        package = next(it for it in ["tests/processes", "server"] if (work / release / it).is_dir())
        for program in sorted(copy.iterdir()):
            for test in re.findall(r"^(.*): test$", output(program, "--list"), re.MULTILINE):
                name = test if program.name == "processes" else f"{program.name}::{test}"
                if name.startswith(prefixes):
                    command: list[str | Path] = [program, "--exact", test, "--nocapture", "--include-ignored"]
                    jobs.append(Job(f"{release}/{name}", command, work / release / package))
    return jobs


def run(job: Job) -> str:
    """Runs a job without the user's settings and credentials, and returns its log."""
    log = LOGS / job.name
    log.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as home, log.open("w") as file:
        path = f"{PROGRAMS}:{os.environ['PATH']}:{Path.home()}/.cargo/bin:/usr/sbin"
        env = {"PATH": path, "HOME": home, "TMPDIR": home, "LANG": "C.UTF-8", "TINYKV_PROGRAMS": str(PROGRAMS)}
        command = [*ISOLATE, *job.command]
        code = subprocess.call(command, cwd=job.directory, env=env, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
    text = log.read_text(errors="replace")
    panic = r"^thread .* panicked at (\S+):\n((?:.+\n){0,3})"
    text, panics = re.subn(panic, lambda it: f"DIFFERENCE {it[1]} ends: {' '.join(it[2].split())}\n", text, flags=re.M)
    if code != 0 and not (code == 101 and panics):
        text += f"\nDIFFERENCE exit code {code}: {' '.join(text[-400:].split())}\n"
    print(f"    ran {job.name}", flush=True)
    return text


def marked(mark: str, log: str) -> list[str]:
    return re.findall(rf"^{mark} (?:(?:server|tests/processes)/tests/processes/)?(.*)", log, re.MULTILINE)


def manual_commands(xtask: str, source: Path) -> list[list[str]]:
    """The place, the parser's objection and the text of each command in a release's pages."""
    listed = output(*shlex.split(xtask), "commands", "--list", *source.rglob("*.md"))
    if not listed:
        sys.exit(f"error: found no commands in the manual of {source.name}")
    return [line.split("\t", 2) for line in listed.splitlines()]


def check_manual(release: str, commands: list[list[str]], ran: set[str]) -> list[str]:
    """The commands that did not run must parse. Those of the programs in a code block must have run."""
    lines = {line for _, _, line in commands}
    builds = {line for line in lines if re.search(r"(^| )(make|cargo x)( |$)", line)}
    print(
        f"manual of {release}: {len(lines & ran)} commands ran; only parsed: {len(builds)} of make and cargo x, "
        f"{len(lines - ran - builds)} of the programs"
    )
    return [
        f"`{line}` {objection or 'is in no scenario of manual.sh'}"
        for place, objection, line in commands
        if line not in ran and (objection or (place == "block" and line not in builds))
    ]


def judge(differences: dict[str, list[str]], *, is_complete: bool) -> list[str]:
    """The differences without an exception, and the exceptions without a difference."""
    problems, accepted = [], set()
    for entry in entries(HERE.parent / "command-exceptions.txt"):
        prefix, pattern = entry.split(" ", 1)
        expression = re.compile(".*".join(map(re.escape, pattern.split("…"))))
        names = [name for name in differences if name.startswith(prefix)]
        matches = {(name, text) for name in names for text in differences[name] if expression.fullmatch(text.strip())}
        if not matches and (names or is_complete):
            problems.append(f"stale exception: {entry}")
        accepted |= matches
    for name, texts in differences.items():
        problems += [f"{name} {text[:1000]}" for text in dict.fromkeys(texts) if (name, text) not in accepted]
    print(f"{len(accepted)} accepted differences, {len(problems)} problems")
    return problems


def compare(only: str, workers: int, xtask: str, work: Path) -> list[str]:
    releases = output("bash", "-c", "source scripts/lib.sh; released_commits").split()
    for release in releases:
        output("git", "archive", f"--prefix={release}/", "--output", work / "source.tar", release)
        output("tar", "-xf", work / "source.tar", "-C", work)
    scenarios = re.findall(r"^scenario_(\w+)", (HERE / "manual.sh").read_text(), re.MULTILINE)
    manual_jobs = [Job(f"manual/{name}", ["bash", HERE / "manual.sh", name], work) for name in scenarios]
    jobs = manual_jobs + released_tests(releases, work)
    unused = [prefix for prefix in entries(HERE / "tests.txt") if not any(f"/{prefix}" in job.name for job in jobs)]
    jobs = [job for job in jobs if re.search(only, job.name)]
    if not jobs:
        sys.exit(f"error: no job matches {only}; jobs are named RELEASE/TEST and manual/SCENARIO")
    manuals = {}
    if any(job in jobs for job in manual_jobs):
        manuals = {release: manual_commands(xtask, work / release) for release in releases}
        lines = {f"{line}\n" for commands in manuals.values() for _, _, line in commands}
        (work / "commands").write_text("".join(sorted(lines)))

    with ThreadPoolExecutor(workers) as pool:
        logs = {job.name: log for job, log in zip(jobs, pool.map(run, jobs), strict=True)}
    differences = {name: marked("DIFFERENCE", log) for name, log in logs.items()}
    for release in releases:
        results = [texts for name, texts in differences.items() if name.startswith(release)]
        print(f"tests of {release}: {len(results)} ran, {results.count([])} without a difference")
    if all(job in jobs for job in manual_jobs):
        ran = {line for log in logs.values() for line in marked("RAN", log)}
        differences["manual/parsed"] = [text for it in releases for text in check_manual(it, manuals[it], ran)]
    return judge(differences, is_complete=not only) + [f"tests.txt: {prefix} matches no test" for prefix in unused]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("only", nargs="?", default="", help="a regular expression for RELEASE/TEST or manual/SCENARIO")
    parser.add_argument("--jobs", type=int, default=1, help="how many run at once (default: 1)")
    parser.add_argument("--xtask", default="cargo x", help="the command that runs xtask (default: cargo x)")
    arguments = parser.parse_args()
    for name in ["tinykv", "tinykv-ctl", "tinykv-scheduler", "tinykv-server"]:
        if not (PROGRAMS / name).is_file():
            sys.exit(f"error: {PROGRAMS / name} is missing; run `make build OPTIMIZE=1`, or set TINYKV_PROGRAMS")
    os.environ["TINYKV_PROGRAMS"] = str(PROGRAMS)
    if failure := marked("DIFFERENCE", run(Job("namespaces", ["true"], ROOT))):
        sys.exit(f"error: cannot create a private network; allow user namespaces and install iproute2: {failure[0]}")
    with tempfile.TemporaryDirectory() as work:
        problems = compare(arguments.only, arguments.jobs, arguments.xtask, Path(work))
    if problems:
        print(*problems, sep="\n", flush=True)
        sys.exit(f"error: repair the programs, or update tests/released/command-exceptions.txt; logs are in {LOGS}")


if __name__ == "__main__":
    main()
