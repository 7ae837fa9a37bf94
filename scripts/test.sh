#!/usr/bin/env bash
# `make test`: the tests of `cargo test`, each in its own process, with the settings of tests/tiers.toml.
#
#   scripts/test.sh [FILTER]     with a filter: the tests of any tier whose ids contain it
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh

export PATH="$HOME/.cargo/bin:$PATH"
claim_target_folder
say "building the tests"
with_progress building cargo test --no-run
say "running the tests"
cargo run --quiet --bin xtask -- test -- "${1:-}"
