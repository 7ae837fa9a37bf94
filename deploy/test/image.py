"""Builds the Dockerfile's runtime stage around the staged programs, for the sandboxes of Compose and Kubernetes."""

import subprocess
from pathlib import Path

from commands import manual, replaced, retry, run, start

ARCHIVE = "/shared/images.tar"
# Holds the namespaces of a pod.
PAUSE = "registry.example/pause:1"


def start_docker() -> subprocess.Popen[bytes]:
    daemon = start("dockerd", "dockerd")
    retry("docker info")
    return daemon


def build() -> None:
    start_docker()
    run("docker import /shared/base.tar debian:bookworm-slim")
    # The build stage needs the network, so it is replaced by its result.
    dockerfile = Path("deploy/docker/Dockerfile")
    _, _, runtime = dockerfile.read_text().split("\nFROM ")
    dockerfile.write_text(f"FROM scratch AS build\nCOPY stage /staged/usr/local\nFROM {runtime}")
    command = replaced(manual("operate/containers", "docker build"), "$(git rev-parse --short=7 HEAD)", "")
    run(f"cp -R /shared/stage .; DOCKER_BUILDKIT=1 {command}")
    name = "tinykv:" + run("tinykv --version").split()[1]
    assert run(f"docker run --rm {name} id -u") == "10001"
    run(f"docker build --tag {PAUSE} -", stdin=f'FROM {name}\nCMD ["sleep", "infinity"]')
    run(f"docker tag {name} registry.example/{name}")
    run(f"docker save --output {ARCHIVE} {name} registry.example/{name} {PAUSE}")
