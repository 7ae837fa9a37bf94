#!/usr/bin/env bash
# `make bench-languages`: times the design tests on the same reference solutions in three languages, which take turns.
set -euo pipefail
cd "$(dirname "$0")/../../.."
# shellcheck source=lab/design/tester/references.sh
source lab/design/tester/references.sh

readonly LANGUAGES=(rust go python) repeats=${REPEATS:-3}
[[ $repeats =~ ^[1-9][0-9]*$ ]] || die "REPEATS=$repeats is not valid; use a number such as 3"
TIMEFORMAT=%R
export LC_ALL=C

median() {
  sort -n "$work/$1.times" | sed -n "$(((repeats + 1) / 2))p"
}

#   row TITLE PROJECT [VARIABLE=value ...]
row() {
  local language round
  rm -f "$work"/*.times
  for ((round = 0; round < repeats; round++)); do
    for language in "${LANGUAGES[@]}"; do
      { time test_reference "$language" "${@:2}" &>"$work/output"; } 2>>"$work/$language.times" || die "$(<"$work/output")"
    done
  done
  awk -v title="$1" -v rust="$(median rust)" -v go="$(median go)" -v python="$(median python)" 'BEGIN {
    printf "| %s | %.1f s | %.1f s (%.1f×) | %.1f s (%.1f×) |\n", title, rust, go, go / rust, python, python / rust }'
}

say "compiling"
bash scripts/tester.sh --version
for project in rpc raft mixed; do test_reference rust "$project" MILESTONE=1 SEED=0 >/dev/null; done
say "medians of $repeats runs on $(nproc) cores, and their ratios to Rust"
printf '| Tests | Rust | Go | Python |\n|---|---|---|---|\n'
row "RPC" rpc
row "Raft, milestone 1" raft MILESTONE=1
row "all of Raft" raft
row "Raft's finale" mixed
