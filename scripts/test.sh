#!/usr/bin/env bash
# Runs all tests: those of the workspace, and the comparison with the `raft` crate, which is a workspace of its own.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh
# shellcheck source=scripts/crates.sh
source scripts/crates.sh

export PATH="$HOME/.cargo/bin:$PATH"
# The same cases every time, so that a failure is that of a change. For others: make test PROPTEST_RNG_SEED=$RANDOM, and PROPTEST_CASES=20000 for more.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}

build_tests() {
  say "$1"
  shift
  with_progress building cargo test "$@" --no-run
}

test_built() {
  local programs
  say "$1"
  shift
  programs=$(cargo test "$@" --no-run 2>&1 | grep -c Executable)
  run_tests "$programs" cargo test "$@"
}

claim_target_folder
take_crates
build_tests "building the tests of the workspace" --workspace
keep_crates tests
# Students have a tree without it.
if [[ -d tests/raft-peer ]]; then build_tests "building the comparison with the raft crate" --manifest-path tests/raft-peer/Cargo.toml; fi
test_built "testing the workspace" --workspace
if [[ -d tests/raft-peer ]]; then test_built "testing raft-core beside the raft crate" --manifest-path tests/raft-peer/Cargo.toml; fi
