#!/usr/bin/env bash
# Uses a handout of each track as a student does: moved, copied and linked, with untidy and looping code. The score on
# the screen must be the grade.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

unset CARGO_TARGET_DIR MAKEFLAGS MAKELEVEL
repository=$PWD scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

#   expect passes|fails PATTERN MAKE_ARGUMENT ...
expect() {
  local verdict=passes
  timeout 600 make "${@:3}" >"$scratch/output" 2>&1 || verdict=fails
  if [[ $verdict != "$1" ]] || ! grep -qE "$2" "$scratch/output"; then
    die "expected that make ${*:3} $1 with '$2'; it $verdict with:"$'\n'"$(<"$scratch/output")"
  fi
}

# The archive and the whole tree get the score that `make submission` has just printed.
is_graded_alike() {
  local score upload
  score=$(sed -n 's/.*Expected score: \(.*\)\.$/\1/p' "$scratch/output")
  for upload in "$PWD" "$PWD/target/submission.tar.gz"; do
    rm -rf "$scratch/grade"
    expect passes ": ${score:?}\$" -C "$repository" grade SUBMISSION="$upload" OUT="$scratch/grade"
  done
}

say "a renamed, a linked and a copied handout test their own code"
make handout THROUGH=1 OUT="$scratch/my lab"
expect fails ' 0 of 230 points' -C "$scratch/my lab" test-project1
[[ ! -e "$scratch/my lab/target/debug/xtask" ]] || die "the handout has compiled the tools again"
flock "$scratch/my lab/target/debug/.cargo-lock" timeout 60 make -C "$scratch/my lab" hint | grep snapshot_reader
printf hlq | timeout 60 script -qec "make -C '$scratch/my lab' watch" "$scratch/output" >/dev/null
grep -Pzq '(?s)Hint 1 of.*tests pass  raw::get' "$scratch/output" || die "make watch ignores its keys"
XDG_CACHE_HOME=$scratch/empty expect passes "building the lab's tools" -C "$scratch/my lab" progress
mv "$scratch/my lab" "$scratch/Ada's lab"
ln -s "Ada's lab" "$scratch/link"
cd "$scratch/link"
readonly FILE=storage/src/standalone.rs
cp -p "$FILE" "$scratch/stub.rs"
while read -r file name; do
  sed -n "/lab:begin 1 $name /,/lab:end/{/lab:/!p}" "$repository/$file" >"$scratch/code"
  sed -i -e "/todo!(\"1: $name\")/{r $scratch/code" -e 'd}' "$file"
done < <(grep -rE 'lab:begin 1 ' storage | awk '{ print substr($1, 1, length($1) - 1), $5 }')
expect passes 'make upgrade WORK=.* THROUGH=2a' watch
expect passes '230 of 230 +done' progress
cp -a "$scratch/Ada's lab" "$scratch/copy"
# With its old time, as from a backup.
cp -p "$scratch/stub.rs" "$scratch/copy/$FILE"
expect passes '230 of 230 +stale' -C "$scratch/copy" progress
expect fails 'not yet implemented' -C "$scratch/copy" test-project1

say "a field counts only in its block; own tests and strings are no offence"
cp "$FILE" "$scratch/solved.rs"
use='/lab:begin 1 standalone::write_now/a assert!(self.own == 0, "cannot process");'
sed -e "$use" -e '/FIELDS Standalone /i own: u8,' -e '/FIELDS Standalone::/i own: 0,' "$scratch/solved.rs" >"$FILE"
expect fails "> $FILE:$(grep -n self.own "$FILE" | cut -d: -f1):" test-project1
[[ $(grep -oE 'grader discards|error.E0609|could not compile' "$scratch/output" | xargs) == 'grader discards error[E0609' ]] ||
  die "the discarded field must be named first, and the error once:"$'\n'"$(<"$scratch/output")"
expect fails 'Expected score: 0 of 230' submission
is_graded_alike
sed -e "$use" -e '/FIELDS Standalone /a own: u8,' -e '/FIELDS Standalone::/a own: 0,' "$scratch/solved.rs" >"$FILE"
echo '#[test] fn mine_1() { panic!() }' >>storage/tests/project1.rs
expect passes 'Expected score: 230 of 230' submission
if grep warning "$scratch/output"; then die "a student's own test must cause no warning"; fi
is_graded_alike

say "the test target repairs what the grader repairs"
printf '// caf\xe9\n#[cfg(test)]\nuse crate::mine::help;\n' | cat "$scratch/solved.rs" - >"$FILE"
echo '#[cfg(test)] mod mine { pub fn help() {} }' >>storage/src/lib.rs
expect passes '230 of 230 points' test-project1

say "an ignored result gets its warning"
sed '/lab:begin 1 standalone::write_now/a self.engine.sync();' "$scratch/solved.rs" >"$FILE"
expect passes 'warning: unused .*Result' test-project1 TEST=raw_put_1

say "loops are stopped and named"
sed '/lab:begin 1 standalone::write_now/a loop {}' "$scratch/solved.rs" >"$FILE"
expect fails 'without progress; check for an infinite loop' test-project1 TEST=raw_put_1
grep "The loop at $FILE:$(grep -n '^loop' "$FILE" | cut -d: -f1) " "$scratch/output"
sed -i 's/^loop {}/loop { vec![1_u8; 1 << 20].leak(); }/' "$FILE"
expect fails 'MiB of memory; check for an infinite loop' test-project1 TEST=raw_put_1

say "the design track"
make -C "$repository" handout TRACK=design OUT="$scratch/my design"
expect fails ' 0 of 100 points' -C "$scratch/my design" test-design-rpc
cp -a "$scratch/my design" "$scratch/design copy"
cd "$scratch/design copy"
cp -a "$repository/lab/design/rpc/solution/src" lab/design/rpc/solution
expect passes 'Next: project design-raft, milestone 1' watch PROJECT=design-rpc
expect passes 'rpc/ANSWER.md is missing' submission
echo 'My reasons.' >lab/design/rpc/ANSWER.md
echo 'pub fn added() {}' >>lab/design/rpc/interface/src/lib.rs
expect passes 'Expected score: 100 of 100' submission
is_graded_alike
grep -q '> My reasons' "$scratch/grade/report.txt" || die "the report lacks the answer"
echo 'pub use rpc_interface::added;' >>lab/design/rpc/solution/src/lib.rs
expect fails 'interface/src/lib.rs:[0-9]+: pub fn added' test-design-rpc
say "all passed"
