#!/usr/bin/env bash
# Tests tinykv-tester through `make`: the reference solutions in Go and Python earn every point, and faulty programs get
# reports whose commands work. The crate design-program tests each kind of fault.
set -euo pipefail
cd "$(dirname "$0")/../../.."
# shellcheck source=lab/design/tester/references.sh
source lab/design/tester/references.sh

#   must_fail_with TEXT COMMAND ...
must_fail_with() {
  if "${@:2}" &>"$work/output" || ! grep -qF -- "$1" "$work/output"; then
    die "expected a failure with '$1', but got: $(<"$work/output")"
  fi
}

# Prints the first command with this label in the last report.
printed() {
  awk -v label="$1" '$1 == label && $2 == "make" { sub(/^ *[a-z]+ +/, ""); print; exit }' "$work/output"
}

say "the given code's own tests"
go -C lab/design/languages/go test ./...
(cd lab/design/languages/python && "$python" -B -m unittest)

say "usage errors"
must_fail_with "PROGRAM is not set" make test-design-raft PROGRAM=
must_fail_with "no-such-program" make test-design-raft PROGRAM=./no-such-program
must_fail_with "not with design-store" make test-design-store PROGRAM=cat
must_fail_with "CALL_TIMEOUT=soon is not valid" test_reference go raft CALL_TIMEOUT=soon
[[ $(bash scripts/tester.sh --version) == "tinykv-tester $(package_version)"* ]] ||
  die "lab/design/tester/Cargo.toml must have the version of the workspace"

say "the commands in a report"
faulty="PYTHONPATH=\"\$PWD/lab/design/languages/python\" '$python' -B -S lab/design/program/tests/faulty.py raft votes_twice"
must_fail_with "(safety)" make test-design-raft TEST=m1_elects_under_faults PROGRAM="$faulty"
bash -c "$(printed shrink)" >"$work/shrunk"
mv "$work/shrunk" "$work/output"
must_fail_with "(safety)" bash -c "$(printed replay)"

say "the limit on a run's traffic"
must_fail_with P-TRAFFIC make test-design-raft TEST=m1_elects_a_leader PROGRAM="${faulty/votes_twice/writes_gigabytes}"

say "the order of Go's maps"
cp -r lab/design/languages/go "$work/go"
sed -i 's/for _, voter := range n.otherVoters()/for voter := range asSet(n.otherVoters())/' "$work"/go/raft/*.go
cat >"$work/go/raft/set.go" <<'GO'
package raft

func asSet(ids []uint64) map[uint64]bool {
	set := map[uint64]bool{}
	for _, id := range ids {
		set[id] = true
	}
	return set
}
GO
go -C "$work/go" build -o "$work/unordered" ./cmd/raft
must_fail_with "Go's order is random" make test-design-raft MILESTONE=1 PROGRAM="$work/unordered"

#   check STATUS TEXT ARGUMENT ...
check() {
  local status=0
  PYTHONPATH=lab/design/languages/python "$tester" check "${@:3}" &>"$work/output" || status=$?
  if ((status != $1)) || ! grep -qE -- "$2" "$work/output"; then
    die "expected the status $1 and '$2', but got $status and: $(<"$work/output")"
  fi
}

say "the checker"
tester=$(bash scripts/tester.sh)
cp lab/design/program/tests/faulty.py "$work/it's faulty.py"
program=("$python" -B -S "$work/it's faulty.py" raft)
check 0 '^no bug in 50 runs' --runs 50 -- "$work/raft"
check 0 '^no bug in 10 runs' --runs 10 -- "${program[@]}" none
check 2 'not found' -- ./no-such-program
check 2 'print to standard error' -- echo hello
check 2 'unknown feature "reads"' -- echo '{"op":"return","value":1,"features":["reads"]}'
LINE='{"op":"send_opaque"}' check 2 'missing field' -- "${program[@]}" writes_line
check 2 "Go's order is random" --runs 1 -- "$work/unordered"
check 1 '^1\. liveness: C-STALL' --runs 1 -- "${program[@]}" never_campaigns
check 1 '^1\. liveness: C-SERVE' --runs 1 -- "${program[@]}" reads_in_the_future
check 1 '^1\. liveness: LOOP' --runs 1 -- "${program[@]}" returns_every_message
check 1 'equal floats' --runs 1 -- "${program[@]}" sends_floats
check 0 '^no bug in 6 runs' --runs 6 --without restart,snapshot -- "${program[@]}" skips_empty_entries_and_compacts
check 1 '^1\. safety: C-' --runs 12 -- "${program[@]}" has_three_bugs
[[ $(grep -cE '^[0-9]\. liveness: P-EXIT' "$work/output") == 2 ]] || die "expected two crashes: $(<"$work/output")"
failure=$(grep -m1 '^FAIL.*(safety)' "$work/output")
replay=$(awk '/^FAIL.*safety/ { found = 1 } found && sub(/^  replay  /, "") { print; exit }' "$work/output")
PYTHONPATH=lab/design/languages/python must_fail_with "$failure" bash -c "$replay"

for language in go python; do
  say "the reference solutions in $language"
  for project in rpc mixed raft; do test_reference "$language" "$project" | tee "$work/output"; done
  grep -q '^efficiency  score 100 ' "$work/output" || die "the solution in $language must have the costs of the one in Rust"
done
