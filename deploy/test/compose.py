"""The Compose file under Docker. The clients run on the host, and use the published ports."""

import json
from typing import Any

import image
from cluster import Suite, Writer, check_json_log, check_status_addresses, incomplete_regions, store_id
from commands import manual, retry, run, wait_until

COMPOSE = "docker compose -f deploy/docker/compose.yaml"
STORES = ("store1", "store2", "store3")


def inspect(service: str) -> Any:
    return json.loads(run(f"docker inspect tinykv-{service}-1"))[0]


def first_start() -> None:
    run("mkdir -p ~/.docker/cli-plugins; ln -s /opt/conda/bin/docker-compose ~/.docker/cli-plugins")
    image.start_docker()
    print("   ", run("dockerd --version"), "with", run("basename /opt/conda/conda-meta/docker-compose-* .json"))
    run(f"docker load --input {image.ARCHIVE}")
    run(manual("operate/containers", "compose.yaml up"))
    run("cat >>/etc/hosts", stdin=manual("operate/containers", "127.0.0.1 scheduler") + "\n")
    run(f"{COMPOSE} up --wait")


def settings(_: Writer) -> None:
    check_status_addresses()
    for service in ("scheduler", *STORES):
        check_json_log(run(f"docker logs tinykv-{service}-1 2>&1"))
        assert "max-size" in inspect(service)["HostConfig"]["LogConfig"]["Config"]


def restart(service: str) -> None:
    run(f"{COMPOSE} stop {service}")
    assert inspect(service)["State"]["ExitCode"] == 0, service
    run(f"{COMPOSE} up --wait")


def rolling_restart(writer: Writer) -> None:
    for store in STORES:
        run(f"tinykv-ctl store can-stop {store_id(store)} --wait 2m")
        restart(store)
    with writer.outage():
        restart("scheduler")
    # A container keeps its log, so this covers the shutdown and the second start.
    for service in ("scheduler", *STORES):
        check_json_log(run(f"docker logs tinykv-{service}-1 2>&1"))


def crash(_: Writer) -> None:
    run(f"kill -KILL {inspect('store1')['State']['Pid']}")
    wait_until("Docker restarts the store", lambda: inspect("store1")["RestartCount"] == 1)
    retry(f"{COMPOSE} up --wait")


def replace_store(_: Writer) -> None:
    old = store_id("store2")
    run(f"{COMPOSE} rm --stop --force store2; docker volume rm tinykv_store2")
    run(f"tinykv-ctl store remove {old} --force")
    run(f"{COMPOSE} up --wait")
    assert store_id("store2") != old
    assert not incomplete_regions(), "the new store is healthy before the regions are whole"


def memory_limit(writer: Writer) -> None:
    """Recreates the containers with the smallest supported limit, and writes large values."""
    show = f"{COMPOSE} exec store1 tinykv-server --print-config"
    default = run(show)
    # The benchmark may take the whole CPU and the memory quota.
    with writer.outage():
        run(f"{COMPOSE} down; TINYKV_STORE_MEMORY=512m {COMPOSE} up --wait")
        assert run(show) != default, "the store's settings ignore the limit"
        run("tinykv bench A --records 200 --value-size 256KiB --clients 4")
    for store in map(inspect, STORES):
        assert store["HostConfig"]["Memory"] == 512 << 20
        assert store["RestartCount"] == 0, store["State"]


SUITE = Suite(
    first_start,
    {
        "settings": settings,
        "rolling-restart": rolling_restart,
        "crash": crash,
        "replace-store": replace_store,
        "memory-limit": memory_limit,
    },
    diagnosis=f"{COMPOSE} ps --all; {COMPOSE} logs",
)
