"""The autograder for Classroom 50. Its runner starts this script in the student's checkout.

It needs a handout's points.py and projects.json beside it; see docs/lab/github.md.
"""

import json
import os
import sys
import time
from pathlib import Path

import points

# The assignment's projects, such as ["design-raft"] or ["2aa", "2ab"]. An empty list selects all of the handout.
SELECTED: list[str] = []
# The projects share this time. Classroom 50 stops the job after 15 minutes, which include set-up and publishing.
SECONDS = 12 * 60


def selected_projects() -> list[points.Record]:
    known = [project["id"] for project in points.PROJECTS]
    if unknown := [name for name in SELECTED if name not in known]:
        sys.exit(f"SELECTED has the unknown project {unknown[0]}; valid projects: {', '.join(known)}")
    return [project for project in points.PROJECTS if not SELECTED or project["id"] in SELECTED]


def result(projects: list[points.Record]) -> points.Record:
    tests = [
        {
            "test-name": test["name"],
            "passed": test["passed"],
            "score": test["earned"],
            "max-score": test["points"],
        }
        for project in projects
        for test in project["tests"]
    ]
    # The runner adds `owner` and `assignment_type`, and replaces `datetime` with the time of the commit.
    return {
        "schema": "classroom50/result/v1",
        "classroom": os.environ["CLASSROOM"],
        "assignment": os.environ["ASSIGNMENT"],
        "submission": os.environ["SUBMISSION_TAG"],
        "commit": os.environ["COMMIT_URL"],
        "release": os.environ["RELEASE_URL"],
        "review": os.environ["REVIEW_URL"],
        "datetime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        "score": sum(test["score"] for test in tests),
        "max-score": sum(test["max-score"] for test in tests),
        "tests": tests,
    }


def main() -> None:
    """Succeeds even if tests fail: any other exit status tells the runner that grading itself is broken."""
    projects, deadline = selected_projects(), time.monotonic() + SECONDS
    for done, project in enumerate(projects):
        share = (deadline - time.monotonic()) / (len(projects) - done)
        points.run(project, max(1, int(share)))
    Path("result.json").write_text(json.dumps(result(projects), indent=2), encoding="utf-8")
    Path("release-body.md").write_text(points.summary(projects), encoding="utf-8")


if __name__ == "__main__":
    main()
