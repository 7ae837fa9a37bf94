"""The program as the tester sees it: its lines, its standard error and its exit status."""

import json
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

TOP = Path(__file__).resolve().parents[1]
ASCII_LOCALE = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}
START_CLIENT = {"op": "start_client", "node": 1}
START = {"op": "start", "node": 1, "id": 1, "stored": {"hard_state": {}, "snapshot": {"metadata": {"conf_state": {}}}}}

NOISY_CLIENT = """
import os, sys
from tinykv.rpc import Client
print("imported", sys.stdin.read())
os.write(1, b"raw\\n")
class Echo(Client):
    submit = tick = None
    def receive(self, host, message):
        print(message)
        host.send(message)
start_client = start_server = Echo
"""


def python(directory, *arguments, lines=()):
    return subprocess.run(
        [sys.executable, "-B", *arguments],
        cwd=directory,
        env={"PYTHONPATH": str(TOP), **ASCII_LOCALE},
        input="".join(json.dumps(line, ensure_ascii=False) + "\n" for line in lines),
        capture_output=True,
        encoding="utf-8",
    )


def run(project, solution, *calls):
    with tempfile.TemporaryDirectory() as directory:
        package = Path(directory, project)
        package.mkdir()
        (package / "__init__.py").touch()
        (package / "solution.py").write_text(solution)
        hello = {"op": "hello", "project": project, "version": 1}
        return python(directory, "-m", "tinykv", project, lines=[hello, *calls])


class ProgramTest(unittest.TestCase):
    def assert_fails(self, result, reason):
        self.assertEqual(result.returncode, 1)
        self.assertIn(reason, result.stderr)

    def test_printing_and_any_character_are_harmless_in_any_locale(self):
        message = 'é🦀\u2028"\\\n\0'
        result = run("rpc", NOISY_CLIENT, START_CLIENT, {"op": "receive", "node": 1, "message": message})
        self.assertEqual((result.returncode, result.stderr), (0, f"imported \nraw\n{message}\n"))
        self.assertEqual(
            [json.loads(line) for line in result.stdout.rstrip().split("\n")],
            [{"op": "return", "value": 1}, {"op": "return"}, {"op": "send", "message": message}, {"op": "return"}],
        )

    def test_a_traceback_has_only_the_frames_of_the_solution(self):
        for solution, reason in [
            ("def start(node_id, stored, host): host.sync(None)", "the token of sync must be an int, but is None"),
            ("import absent_module", "ModuleNotFoundError"),
            ("def start(:", "SyntaxError"),
        ]:
            with self.subTest(reason):
                result = run("raft", solution, START)
                self.assert_fails(result, reason)
                files = re.findall('File "(.*?)"', result.stderr)
                self.assertEqual([Path(file).name for file in files], ["solution.py"])

    def test_start_must_return_a_node(self):
        self.assert_fails(run("raft", "def start(*_): pass", START), "subclass of Node, but is None")

    def test_the_starters_say_what_to_do(self):
        for project, call in [("raft", START), ("rpc", START_CLIENT)]:
            starter = (TOP / "starter" / project / "solution.py").read_text()
            self.assert_fails(run(project, starter, call), "NotImplementedError: milestone 1")

    def test_an_old_python_is_rejected(self):
        result = python(TOP, "-c", "import sys; sys.version_info = (3, 14, 0); import tinykv")
        self.assert_fails(result, "needs Python 3.15 or later")

    def test_the_unit_test_in_the_manual_passes(self):
        page = (TOP.parents[3] / "docs/lab/design/python.md").read_text(encoding="utf-8")
        example = re.findall("```python\n(.*?)```", page, re.DOTALL)[-1]
        result = python(TOP, "-c", example + "unittest.main()")
        self.assertRegex(result.stderr, r"Ran 1 test .*\s+OK")
