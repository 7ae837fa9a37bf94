"""Runs the graded tests of the projects in projects.json, and writes their points into GitHub's job summary."""

import html
import json
import os
import subprocess
import sys
import tempfile
import uuid
from itertools import groupby
from pathlib import Path
from typing import Any

Record = dict[str, Any]
PROJECTS: list[Record] = json.loads(Path(__file__).with_name("projects.json").read_bytes())
SECONDS_PER_PROJECT = 600
# Characters of one project's output. GitHub drops a summary of over 1 MiB.
SHOWN = 8000


def run(project: Record, seconds: int) -> None:
    """Adds its `output` to the project, and `passed` and `earned` to each test. Tests that finish in time count."""
    with tempfile.NamedTemporaryFile("r") as outcomes, tempfile.TemporaryFile() as log:
        command = ["timeout", "--kill-after=5", str(seconds), "make", project["target"]]
        environment = os.environ | {"TINYKV_OUTCOMES": outcomes.name}
        status = subprocess.call(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        log.seek(0)
        output, lines = log.read().decode(errors="replace"), outcomes.read().splitlines()
    if status in (124, -9):
        output += f"\nStopped after {seconds} s; unfinished tests get no points. Check for an infinite loop."
    is_rejected = "\nerror: the grader gives project " in output
    # With scoring by harm, the runner reports the points of all tests after each outcome.
    scores = [json.loads(line.removeprefix("points ")) for line in lines if line.startswith("points ")]
    for test in project["tests"]:
        test["passed"] = f"pass {test['name']}" in lines and f"fail {test['name']}" not in lines and not is_rejected
        if scores and not is_rejected:
            test["earned"] = scores[-1].get(test["name"], 0)
        else:
            test["earned"] = test["points"] if test["passed"] else 0
    project["output"] = output
    # GitHub would take a line that starts with `::` for a command.
    token = uuid.uuid4().hex
    print(f"::group::{project['title']}\n::stop-commands::{token}\n{output}\n::{token}::\n::endgroup::", flush=True)


def row(title: str, tests: list[Record]) -> str:
    earned, possible = sum(it["earned"] for it in tests), sum(it["points"] for it in tests)
    return f"| {title} | {earned} of {possible} |"


def summary(projects: list[Record]) -> str:
    """A Markdown table of points, and each project's output as text."""
    table, reports = ["| Project | Points |", "|---|--:|"], []
    for project in projects:
        table.append(row(f"**{project['title']}**", project["tests"]))
        milestones = groupby(project["tests"], lambda test: test["milestone"])
        table += [row(title, list(tests)) for title, tests in milestones if title]
        text = html.escape(project["output"], quote=False)
        if len(text) > SHOWN:
            text = f"{text[: SHOWN // 2]}\n\n[... the job's log has the rest ...]\n\n{text[-SHOWN // 2 :]}"
        reports.append(f"\n<details><summary>Report: {project['title']}</summary>\n\n<pre>{text}</pre>\n</details>")
    return "\n".join([*table, *reports, ""])


if __name__ == "__main__":
    for count, project in enumerate(PROJECTS, 1):
        run(project, SECONDS_PER_PROJECT)
        Path(os.environ["GITHUB_STEP_SUMMARY"]).write_text(summary(PROJECTS[:count]), encoding="utf-8")
    sys.exit(0 if all(test["passed"] for project in PROJECTS for test in project["tests"]) else 1)
