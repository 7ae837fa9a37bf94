#!/usr/bin/env bash
# `make test`: the first tier of tests/tiers.toml, and the examples in the documentation. Builds in target/quick, so it never
# touches the programs in target/debug.
#
#   scripts/test.sh [FILTER]     with a filter: the tests of any tier whose ids contain it
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh
# shellcheck source=scripts/crates.sh
source scripts/crates.sh

export PATH="$HOME/.cargo/bin:$PATH"
# The same arguments as under [test] in tests/tiers.toml.
readonly BUILD=(--profile quick --workspace --features xtask/upkeep)

claim_target_folder
take_crates quick
say "building the tests"
with_progress building cargo test "${BUILD[@]}" --no-run
keep_crates quick tests
if [[ -z ${1:-} ]]; then
  say "running the examples in the documentation"
  examples=$(cargo test "${BUILD[@]}" --quiet --doc 2>&1) || die "documentation examples failed:"$'\n'"$examples"
  awk '/^test result/ { passed += $4 } END { printf "    %-40s %5d passed\n", "documentation", passed }' <<<"$examples"
fi
say "running the tests"
cargo run --quiet --profile quick -p xtask -- test -- "${1:-}"
