"""Checks that the local cluster, `cargo test` and the tests of the whole workspace share every compilation unit.

It reads cargo's unit graphs, and compiles nothing. They are an unstable interface, but `cargo tree` cannot replace
them: it does not tell a package in a macro from the same package in a program.
"""

import functools
import json
import os
import subprocess
import sys
from typing import NamedTuple

# Each build must be a part of the next.
BUILDS = ["build", "test", "test --workspace --features xtask/upkeep"]
# The last build gives the first two the feature `upkeep`, and no test needs the third.
EXEMPT = {"xtask", "lab_tools", "workspace_hack"}


class Unit(NamedTuple):
    package: str
    target: str
    settings: str
    features: str
    dependencies: frozenset[Unit]


def units_of(build: str) -> set[Unit]:
    command = ["cargo", *build.split(), "-Zunstable-options", "--unit-graph"]
    graph = json.loads(subprocess.check_output(command, env={**os.environ, "RUSTC_BOOTSTRAP": "1"}))["units"]
    # The graph hides this: a crate that both macros and programs use then gets a hash that depends on the targets.
    if any(node["profile"]["lto"] != "false" for node in graph):
        sys.exit(f"error: with any `lto` in the profile of `cargo {build}`, crates compile twice; remove it")

    @functools.cache
    def unit(index: int) -> Unit:
        node = graph[index]
        settings = str((node["mode"], {**node["profile"], "name": ""}))
        dependencies = frozenset(unit(it["index"]) for it in node["dependencies"])
        return shared(Unit(node["pkg_id"], node["target"]["name"], settings, " ".join(node["features"]), dependencies))

    return {unit(index) for index in range(len(graph))}


@functools.cache
def shared(unit: Unit) -> Unit:
    """One object for all equal units, so that comparing two does not walk their dependencies."""
    return unit


def main() -> None:
    graphs = [units_of(build) for build in BUILDS]
    for index, larger in enumerate(graphs[1:]):
        repeated = {unit for unit in graphs[index] - larger if unit.target not in EXEMPT}
        suspects = {it.package for unit in repeated for it in [unit, *unit.dependencies]}
        added = {(it.package, it.features) for it in larger} - {(it.package, it.features) for it in graphs[index]}
        for package, features in sorted(added):
            if package in suspects:
                print(f"{package.split('/')[-1]}: {features}", flush=True)
        if repeated:
            sys.exit(
                f"error: after `cargo {BUILDS[index]}`, `cargo {BUILDS[index + 1]}` compiles {len(repeated)} units "
                "again; request the features above in scripts/workspace-hack, and give both the same profile"
            )


if __name__ == "__main__":
    main()
