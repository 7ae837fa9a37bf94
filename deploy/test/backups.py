"""Runs the command of the backup service or the CronJob against a cluster from processes.py."""

import json
import os
import re
import shlex
import subprocess
from pathlib import Path

from processes import DEADLINE_SECONDS, Cluster


def systemd_job(root: Path, directory: Path) -> tuple[list[str], dict[str, str], None]:
    """The service's command and variables with the packaged settings. `directory` stands in for /var/lib."""
    text = (root / "usr/lib/systemd/system/tinykv-backup.service").read_text()
    unit = dict(re.findall(r"^(\w+)=(.*)", text, re.MULTILINE))
    (directory / unit["StateDirectory"]).mkdir(mode=int(unit["StateDirectoryMode"], 8))
    settings = (root / "usr/share/tinykv" / Path(unit["EnvironmentFile"]).name).read_text()
    assignments = shlex.split(settings.replace("/var/lib", str(directory)), comments=True)
    variables = dict(assignment.split("=", 1) for assignment in assignments)
    program, *words = shlex.split(unit["ExecStart"])
    command = [f"{root}{program}"]
    for word in words:
        # systemd expands ${NAME} to one argument, and splits $NAME.
        if word.startswith("${"):
            command.append(variables[word[2:-1]])
        else:
            command += shlex.split(variables[word[1:]]) if word.startswith("$") else [word]
    # systemd must not retry a run whose flags are invalid.
    invalid = subprocess.run([*command, "--jobs=many"], capture_output=True, timeout=DEADLINE_SECONDS, check=False)
    assert str(invalid.returncode) in unit["RestartPreventExitStatus"].split(), invalid
    return command, variables, None


def check_backup_job(cluster: Cluster, command: list[str], variables: dict[str, str], key: Path | None) -> None:
    """Two nights' runs must leave backups that verify, and a record in `tinykv-ctl status`."""
    environment = {"PATH": os.environ["PATH"], **variables}
    environment["TINYKV_SCHEDULER"] = cluster.localize(cluster.processes[0], variables["TINYKV_SCHEDULER"])

    def run(words: list[str]) -> bytes:
        return subprocess.check_output(words, env=environment, timeout=DEADLINE_SECONDS)

    def recorded() -> list[tuple[str, str]]:
        return [(it["scope"], it["kind"]) for it in json.loads(cluster.control("--json status"))["backups"]["list"]]

    assert recorded() == []
    for night in range(2):
        cluster.control(f"raw put night {night}")
        assert json.loads(run(command)), "the run prints no summary"
        assert recorded() == [("cluster", "scheduled")]
    key_flags = ["--key-file", str(key)] if key else []
    # More retries than the job keeps nights must not displace the first backup.
    for _ in range(21):
        run(command)
    listed = run(["tinykv", "backup", variables["BACKUP_DESTINATION"], "--verify", "--json", *key_flags])
    assert json.loads(listed)["verified"][0]["location"].endswith("chain-000001")
