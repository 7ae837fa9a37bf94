"""kube-apiserver with concurrent writers, a watch and lists, while the schedulers' leader is killed.

No acknowledged write may be lost, the watch reports each stored object once and in order, and every list has the
writes that were acknowledged before it began.
"""

import os
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path

from api_server import DEADLINE_SECONDS, ApiServer, Object, StatusError, is_leader, wait_until

CONFIG_MAPS = "/api/v1/namespaces/test/configmaps"
# Nothing is written here, so only a progress notification tells the API server that its cache is current.
IDLE = "/api/v1/namespaces/test/secrets"
WRITERS = 4
WRITES_PER_PHASE = 150
LAST_NAME = "last"
# An object's resource version and name.
Version = tuple[int, str]


def version_of(item: Object) -> Version:
    return int(item["metadata"]["resourceVersion"]), item["metadata"]["name"]


class Workload:
    def __init__(self, api: ApiServer) -> None:
        self.api = api
        self.stop = threading.Event()
        self.acknowledged: list[Version] = []
        self.failures: list[StatusError] = []
        self.list_rounds = 0

    def succeeds(self, step: Callable[[], None]) -> bool:
        try:
            step()
        except StatusError as error:
            # The API server throttles requests while it fills its cache.
            if error.status < HTTPStatus.INTERNAL_SERVER_ERROR and error.status != HTTPStatus.TOO_MANY_REQUESTS:
                raise
            self.failures.append(error)
            return False
        return True

    def repeat(self, step: Callable[[], None]) -> None:
        while not self.stop.is_set():
            self.succeeds(step)

    def create(self, name: str = "") -> None:
        name = name or uuid.uuid4().hex
        created = self.api.call("POST", CONFIG_MAPS, {"metadata": {"name": name}, "data": {"name": name}})
        self.acknowledged.append(version_of(created))

    def watch(self, after: int) -> list[Version]:
        seen = []
        for kind, item in self.api.watch(CONFIG_MAPS, f"resourceVersion={after}"):
            assert kind == "ADDED", f"the watch reports {kind} for {item}"
            seen.append(version_of(item))
            if item["metadata"]["name"] == LAST_NAME:
                break
        return seen

    def plain_list(self, path: str) -> list[Version]:
        return sorted(map(version_of, self.api.call("GET", path)["items"]))

    def streaming_list(self, path: str) -> list[Version]:
        query = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
        items = []
        for kind, item in self.api.watch(path, query):
            if kind != "BOOKMARK":
                items.append(version_of(item))
            elif "k8s.io/initial-events-end" in item["metadata"].get("annotations", {}):
                break
        return sorted(items)

    def check_lists(self) -> None:
        for read in (self.plain_list, self.streaming_list):
            missing = set(self.acknowledged) - set(read(CONFIG_MAPS))
            assert not missing, f"a {read.__name__} lacks {missing}"
            assert not read(IDLE)
        self.list_rounds += 1

    def await_progress(self, workers: list[Future[None]]) -> None:
        writes, rounds = len(self.acknowledged) + WRITES_PER_PHASE, self.list_rounds + 2

        def has_progressed() -> bool:
            for worker in filter(Future.done, workers):
                worker.result()
            return len(self.acknowledged) >= writes and self.list_rounds >= rounds

        wait_until("writes and lists succeed", has_progressed)


def leader_name(schedulers: list[str]) -> str:
    """The leader, as scripts/cluster.sh calls it."""
    names: list[str] = []

    def find() -> bool:
        names.extend(f"scheduler-{number}" for number, address in enumerate(schedulers, 1) if is_leader(address))
        return bool(names)

    wait_until("a scheduler leads", find)
    return names[0].removesuffix("-1")


def check(load: Workload, pool: ThreadPoolExecutor, schedulers: list[str]) -> None:
    start, _ = version_of(load.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": "test"}}))
    wait_until("the first lists succeed", lambda: load.succeeds(load.check_lists))
    watch = pool.submit(load.watch, start)
    workers = [pool.submit(load.repeat, load.create) for _ in range(WRITERS)]
    workers.append(pool.submit(load.repeat, load.check_lists))
    load.await_progress(workers)
    leader = leader_name(schedulers)
    for action in ("kill", "start"):
        subprocess.run([os.environ["CLUSTER"], action, leader], check=True)
        load.await_progress(workers)
    load.stop.set()
    for worker in workers:
        worker.result(DEADLINE_SECONDS)

    load.create(LAST_NAME)
    load.check_lists()
    stored = load.plain_list(CONFIG_MAPS)
    assert watch.result(DEADLINE_SECONDS) == stored, "the watch has not reported each object once and in order"
    assert load.streaming_list(CONFIG_MAPS) == stored, "the streaming list differs from the plain one"
    # Lists come from the API server's cache, but a get reads from the schedulers.
    for version, name in stored:
        item = load.api.call("GET", f"{CONFIG_MAPS}/{name}")
        assert (version_of(item), item["data"]) == ((version, name), {"name": name}), f"{name} has changed: {item}"
    print(f"{len(load.acknowledged)} writes acknowledged, {len(stored)} stored; {load.list_rounds} rounds of lists")


def main() -> None:
    data, schedulers = Path(os.environ["DATA"]), os.environ["SCHEDULERS_AT"].split(",")
    load = Workload(ApiServer(data / "kubernetes"))
    log = data / "logs/kube-apiserver.log"
    # The server ends first, which ends the threads after a failure.
    with ThreadPoolExecutor(WRITERS + 2) as pool, load.api.running(sys.argv[1], schedulers, log):
        print("kube-apiserver", load.api.call("GET", "/version")["gitVersion"], flush=True)
        try:
            check(load, pool, schedulers)
        finally:
            print(f"{len(load.failures)} requests failed", *load.failures[-1:], sep="; the last with ")


if __name__ == "__main__":
    main()
