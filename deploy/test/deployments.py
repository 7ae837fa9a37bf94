"""Runs the commands and probes of the systemd units, the Compose file and the Kubernetes manifests.

The programs come from PATH. No service manager or container engine takes part: see processes.py.

Usage: deployments.py ROOT, where ROOT is the unpacked Debian package.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml
from backups import check_backup_job, systemd_job
from processes import Cluster, Process, wait_until

DEPLOY = Path(__file__).parent.parent


def http_probe(port: int, path: str) -> list[str]:
    return ["curl", "--fail", f"http://localhost:{port}{path}"]


def compose_processes() -> list[Process]:
    services = yaml.safe_load((DEPLOY / "docker/compose.yaml").read_text())["services"]
    return [Process(name, it["command"], [it["healthcheck"]["test"][1:]]) for name, it in services.items()]


def command_of(container: dict[str, Any], fields: dict[str, str], variables: dict[str, str]) -> list[str]:
    """Expands a container's command, and adds its environment to `variables`."""

    def expand(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)

    for it in container["env"]:
        variables[it["name"]] = expand(it["value"]) if "value" in it else fields[it["valueFrom"]["fieldRef"]["fieldPath"]]
    return [expand(word) for word in container["command"]]


def pod(stateful_set: dict[str, Any], ordinal: int) -> Process:
    name = f"{stateful_set['metadata']['name']}-{ordinal}"
    fields = {"metadata.name": name, "metadata.namespace": "demo", "spec.nodeName": f"node-{ordinal}.example"}
    [container] = stateful_set["spec"]["template"]["spec"]["containers"]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    requests = [container[kind]["httpGet"] for kind in ("startupProbe", "livenessProbe", "readinessProbe")]
    probes = [http_probe(ports[request["port"]], request["path"]) for request in requests]
    host = f"{name}.{stateful_set['spec']['serviceName']}.demo.svc"
    return Process(host, command_of(container, fields, {}), probes)


def kubernetes_processes() -> list[Process]:
    directory = DEPLOY / "kubernetes"
    files = yaml.safe_load((directory / "kustomization.yaml").read_text())["resources"]
    objects = [it for file in files for it in yaml.safe_load_all((directory / file).read_text())]
    services = {it["metadata"]["name"]: it["spec"] for it in objects if it["kind"] == "Service"}
    processes = []
    for stateful_set in (it for it in objects if it["kind"] == "StatefulSet"):
        # Without these, the pods' names would not resolve.
        service = services[stateful_set["spec"]["serviceName"]]
        assert service["clusterIP"] == "None" and service["publishNotReadyAddresses"]
        assert service["selector"] == stateful_set["spec"]["template"]["metadata"]["labels"]
        processes += [pod(stateful_set, ordinal) for ordinal in range(stateful_set["spec"]["replicas"])]
    return processes


def cron_job(directory: Path) -> tuple[list[str], dict[str, str], Path]:
    """The backup CronJob's command and variables, and its key file. `directory` stands in for the Secrets and for S3."""
    cron = yaml.safe_load((DEPLOY / "kubernetes/backup/cronjob.yaml").read_text())["spec"]
    assert cron["concurrencyPolicy"] == "Forbid"
    template = cron["jobTemplate"]["spec"]["template"]
    # The policy must admit the pod, and no Service may send requests to it.
    policy = yaml.safe_load((DEPLOY / "kubernetes/network-policy.yaml").read_text())["spec"]
    assert policy["policyTypes"] == ["Ingress"] and {"from": [{"podSelector": {}}]} in policy["ingress"]
    assert template["metadata"]["labels"]["app.kubernetes.io/component"] not in ("scheduler", "store")
    [container] = template["spec"]["containers"]
    [volume] = [it for it in template["spec"]["volumes"] if "secret" in it]
    [mount] = [it["mountPath"] for it in container["volumeMounts"] if it["name"] == volume["name"]]
    key = directory / volume["secret"]["items"][0]["path"]
    subprocess.run(["tinykv", "backup-key", key], capture_output=True, timeout=60, check=True)
    key.chmod(volume["secret"]["defaultMode"])
    variables = {"BACKUP_DESTINATION": str(directory / "backups")}
    command = command_of(container, {"metadata.namespace": "demo"}, variables)
    return [word.replace(mount, str(directory)) for word in command], variables, key


def write_and_restart(cluster: Cluster) -> None:
    cluster.start_all()
    cluster.control("raw put hello world")
    cluster.stop_all()
    cluster.start_all()
    assert cluster.control("raw get hello") == "world\n"


def check_json_logs(cluster: Cluster) -> None:
    for process in cluster.processes:
        assert [json.loads(line) for line in cluster.log(process).read_text().splitlines()], process.host


def test_systemd(root: Path, directory: Path) -> None:
    """One machine with the package's configuration, and one replica as docs/operate/deploy.md says."""
    probes = [http_probe(2379, "/ready"), http_probe(20180, "/ready")]
    services = []
    for name in ("tinykv-scheduler", "tinykv-server"):
        unit = (root / f"usr/lib/systemd/system/{name}.service").read_text()
        [line] = re.findall(r"^ExecStart=(.*)", unit, re.MULTILINE)
        command = [f"{root}{word}" if word.startswith("/") else word for word in shlex.split(line)]
        # systemd must not restart a service whose settings are invalid.
        [final] = re.findall(r"^RestartPreventExitStatus=(.*)", unit, re.MULTILINE)
        invalid = subprocess.run([*command, "--log-level=loud"], capture_output=True, timeout=60, check=False)
        assert invalid.returncode == int(final), invalid
        services.append(Process(name, command, probes))
    with Cluster(services, directory) as cluster:
        cluster.addresses = dict.fromkeys(cluster.addresses, cluster.addresses[services[0].host])
        for service in services:
            settings = cluster.localize(service, Path(service.command[-1]).read_text())
            service.command[-1] = str(directory / f"{service.host}.toml")
            Path(service.command[-1]).write_text(settings.replace("max-replicas = 3", "max-replicas = 1"))
        write_and_restart(cluster)
        for child in cluster.running.values():
            child.send_signal(signal.SIGHUP)
        assert cluster.control("raw get hello") == "world\n"
        check_backup_job(cluster, *systemd_job(root, directory))
        cluster.stop_all()


def test_compose(directory: Path) -> None:
    with Cluster(compose_processes(), directory) as cluster:
        write_and_restart(cluster)
        cluster.stop_all()
        check_json_logs(cluster)


def test_kubernetes(directory: Path) -> None:
    with Cluster(kubernetes_processes(), directory) as cluster:
        # The first start of the first scheduler was interrupted. It must still create the cluster.
        first = cluster.processes[0]
        label = cluster.volume(first) / "scheduler/scheduler.toml"
        label.parent.mkdir(parents=True)
        label.write_text('kind = "tinykv-scheduler"\nformat = 1\nstate = "creating"\ncluster-id = ""\n')
        write_and_restart(cluster)
        # A rolling update.
        for process in reversed(cluster.processes):
            cluster.stop(process)
            cluster.start(process)
            cluster.wait_for(process)

        # The first scheduler loses its volume. It must rejoin, and not create a second cluster.
        cluster.stop(first)
        shutil.rmtree(cluster.volume(first))
        cluster.start(first)
        cluster.wait_for(first)
        assert cluster.control("raw get hello") == "world\n"
        names = [f"tinykv-scheduler-{ordinal}" for ordinal in range(3)]
        wait_until("three schedulers", lambda: all(it in cluster.control("scheduler member list") for it in names))
        check_backup_job(cluster, *cron_job(directory))
        cluster.stop_all()
        check_json_logs(cluster)


def test_interrupted_join(directory: Path) -> None:
    """Runs the script of pod 0 with a mock of curl, and a mock scheduler that exits before it has joined."""
    cluster = Cluster(kubernetes_processes(), directory)
    first = cluster.processes[0]
    cluster.volume(first).mkdir()
    command = [cluster.localize(first, word) for word in first.command]
    environment = {**os.environ, "PATH": f"{directory}:{os.environ['PATH']}"}

    def joins(others_respond: bool) -> bool:
        for name, script in {"curl": f"exit {0 if others_respond else 7}", "tinykv-scheduler": 'echo "$@"'}.items():
            (directory / name).write_text(f"#!/bin/sh\n{script}\n")
            (directory / name).chmod(0o755)
        return "--join=" in subprocess.check_output(command, env=environment, text=True, timeout=60)

    for _ in range(2):
        assert not joins(others_respond=False)
    assert joins(others_respond=True)
    assert joins(others_respond=False), "pod 0 would create a second cluster"


def main() -> None:
    root = Path(sys.argv[1]).resolve()
    tests = {
        "systemd units": lambda it: test_systemd(root, it),
        "Compose": test_compose,
        "Kubernetes": test_kubernetes,
        "Kubernetes, interrupted join": test_interrupted_join,
    }
    for name, test in tests.items():
        with tempfile.TemporaryDirectory(prefix="tinykv-deploy-") as directory:
            test(Path(directory))
        print(f"    {name}: passed", flush=True)


if __name__ == "__main__":
    main()
