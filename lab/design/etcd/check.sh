#!/usr/bin/env bash
# Runs the tests of Raft and its finale on etcd's library, and requires the results of
# docs/contribute/maintaining.md#etcds-raft-library.
set -euo pipefail
cd "$(dirname "$0")/../../.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

readonly MODULE=lab/design/etcd STALE_READS=(m7_reads_are_fresh_raft)

scripts/setup.sh go
tester=$(bash scripts/tester.sh)
out=$(target_folder)/etcd-raft

# Builds the adapter on a copy of the library in which the only voter, too, serves no read before its first commit.
build_with_fix() {
  cp -r --no-preserve=mode "$(go -C $MODULE list -m -f '{{.Dir}}' go.etcd.io/raft/v3)" "$out/library"
  sed -i 's/if r.trk.IsSingleton()/& \&\& r.committedEntryInCurrentTerm()/' "$out/library/raft.go"
  cp $MODULE/go.{mod,sum} "$out"
  go mod edit -replace "go.etcd.io/raft/v3=$out/library" "$out/go.mod"
  go -C $MODULE build -modfile "$out/go.mod" -o "$out/fixed" .
}

# Runs the Raft project, in which exactly the tests of STALE_READS must fail.
check_raft() {
  local failed
  if "$tester" test-project design-raft | tee "$out/report.txt"; then
    die "every test passes; update this script and docs/contribute/maintaining.md#etcds-raft-library"
  fi
  failed=$(awk '$2 == "of" && $4 == "FAIL" { print $7 }' "$out/report.txt" | xargs)
  [[ $failed == "${STALE_READS[*]}" ]] || die "expected failures: ${STALE_READS[*]}; actual failures: $failed"
}

rm -rf "$out"
mkdir -p "$out"
go -C $MODULE test .
go -C $MODULE build -o "$out/unmodified" .
build_with_fix
for option in -pre-vote=false -pre-vote=true; do
  say "the unmodified library, $option"
  export PROGRAM="${out@Q}/unmodified $option"
  check_raft
  "$tester" test-project design-mixed
  # A test stops at its first breach of safety, which could hide others.
  say "the library with the fix, $option"
  PROGRAM="${out@Q}/fixed $option"
  for name in "${STALE_READS[@]}"; do
    "$tester" test-project design-raft --only "$name"
  done
done
say "the checker"
go -C $MODULE build -o "$out/example" ./example
"$tester" check --runs 50 -- "$out/example"
"$tester" check --runs 50 -- "$out/fixed"
say "etcd's library has the documented results"
