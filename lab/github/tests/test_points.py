"""Runs the workflow's script and the autograder on a Makefile whose projects end in every possible way."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

BOTH_PASS = r"printf 'pass a\npass b\n' >>$$TINYKV_OUTCOMES"
RECIPES = {
    "broken": r"printf 'E0425 </pre><img> \377\n'; exit 1",
    # The signal makes the time limit expire at once.
    "hung": "echo pass a >>$$TINYKV_OUTCOMES; kill -ALRM $$(cut -d' ' -f4 /proc/$$PPID/stat); tail -f /dev/null",
    "partial": f"{BOTH_PASS}; echo fail a >>$$TINYKV_OUTCOMES; seq 300000; exit 1",
    "rejected": rf"{BOTH_PASS}; printf '\nerror: the grader gives project 1 no points'; exit 1",
    "harm": r"""printf 'pass a\npoints {"a":1,"b":0}\nfail b\npoints {"a":1,"b":1}\n' >>$$TINYKV_OUTCOMES; exit 1""",
    "correct": BOTH_PASS,
}
TESTS = [{"name": "a", "points": 1, "milestone": "First"}, {"name": "b", "points": 2, "milestone": "Second"}]
CLASSROOM_VARIABLES = ["CLASSROOM", "ASSIGNMENT", "SUBMISSION_TAG", "COMMIT_URL", "RELEASE_URL", "REVIEW_URL"]


def run(script, projects, written):
    """Returns the script's exit status, and the text of a file that it has written."""
    with tempfile.TemporaryDirectory() as directory:
        top = Path(shutil.copytree(Path(__file__).parent.parent, directory, dirs_exist_ok=True))
        (top / "Makefile").write_text("".join(f"{name}:\n\t@{RECIPES[name]}\n" for name in projects))
        described = [{"id": name, "title": name, "target": name, "tests": TESTS} for name in projects]
        (top / "projects.json").write_text(json.dumps(described))
        environment = {name: name for name in CLASSROOM_VARIABLES}
        environment |= {"PATH": os.environ["PATH"], "GITHUB_STEP_SUMMARY": "summary.md"}
        status = subprocess.call([sys.executable, script], cwd=top, env=environment, stdout=subprocess.DEVNULL)
        return status, (top / written).read_text()


class Points(unittest.TestCase):
    def test_each_project_has_its_points_and_its_reason_as_text(self):
        status, summary = run("points.py", RECIPES, "summary.md")
        self.assertEqual(status, 1)
        self.assertLess(len(summary), 20_000)
        for expected in [
            "| **broken** | 0 of 3 |",
            "| **hung** | 1 of 3 |\n| First | 1 of 1 |\n| Second | 0 of 2 |",
            "| **partial** | 2 of 3 |",
            "| **rejected** | 0 of 3 |",
            "| **harm** | 2 of 3 |",
            "| **correct** | 3 of 3 |",
            "E0425 &lt;/pre&gt;&lt;img&gt;",
            "Stopped after 600 s",
        ]:
            self.assertIn(expected, summary)

    def test_the_job_succeeds_with_all_points(self):
        self.assertEqual(run("points.py", ["correct"], "summary.md")[0], 0)

    def test_the_autograder_succeeds_with_a_row_for_every_test(self):
        status, text = run("autograder.py", RECIPES, "result.json")
        result = json.loads(text)
        self.assertEqual((status, result["score"], result["max-score"], len(result["tests"])), (0, 8, 18, 12))


if __name__ == "__main__":
    unittest.main()
