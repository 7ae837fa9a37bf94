#!/usr/bin/env bash
# Sets up the autograder in Gradescope's directory layout, and grades a correct, a partial and broken submissions with
# namespaces and the network refused, and an empty environment.
#
#   scripts/test-autograder.sh [rust | go | python | guided] ...
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
bash scripts/setup.sh grading api

scratch=$(target_folder)/test-autograder
root=$scratch/autograder
submission=$root/submission

# Builds the image as Gradescope does. The arguments are those of `make autograder`.
set_up() {
  # The dependencies of the grader and the tester are the same in every bundle, so their builds stay.
  rm -rf "$scratch/bundle" "$submission" "$root"/source/{tinykv,environment.sh,target/grade,target/sandbox}
  make --no-print-directory autograder OUT="$scratch/bundle" SEEDS=5000..5002 "$@"
  python3 -m zipfile --extract "$scratch/bundle/autograder.zip" "$root/source"
  install "$root/source/run_autograder" "$root"
  grade "before the set-up" '.score == 0 and (.output | contains("setup.sh"))'
  bash "$root/source/setup.sh"
}

# Grades the submission, checks results.json with a jq expression, and removes the submission.
grade() {
  say "$1"
  rm -rf "$root/results"
  python3 scripts/like-a-container.py --no-network env -i PATH=/usr/bin:/bin "$root/run_autograder" >"$scratch/stdout"
  jq --exit-status "def possible: [.tests[].max_score] | add;
    def full: .score > 0 and .score == possible;
    def partial(reason): .score > 0 and .score < possible and any(.tests[].output; test(reason));
    def rejected(reason): .score == 0 and possible > 0 and (.output | test(reason));
    .output_format == \"text\" and ($2)" "$root/results/results.json" >/dev/null ||
    die "expected $2, got: $(cat "$root/results/results.json")"
  rm -rf "$submission"
  mkdir "$submission"
}

# Fails if grading has compiled a library other than this one.
check_compiled_only() {
  local others
  others=$(find "$root/source/target" -name '*.rlib' -newer "$root/source/environment.sh" -not -name "lib$1-*")
  [[ -z $others ]] || die "grading compiled dependencies again: $others"
}

# Submits the RPC solution as loose files, with a statement that runs when the server restarts with data.
submit_with_restart() {
  cp lab/design/rpc/solution/src/*.rs "$submission"
  sed -i "/^pub fn start_server/a if !disk.is_empty() { $1 }" "$submission/lib.rs"
}

test_rust() {
  set_up PROJECTS=design-rpc MINUTES=2
  tar -czf "$submission/work.tar.gz" --transform 's,^,my lab/,' lab/design/rpc
  grade "a correct solution in a tarball" full
  check_compiled_only my_rpc
  submit_with_restart 'loop {}'
  grade "an endless loop in some tests" 'partial("infinite loop")'
  cp lab/design/rpc/solution/src/*.rs "$submission"
  sed -i '/^pub fn start_server/a if true { loop {} }' "$submission/lib.rs"
  grade "an endless loop in every test" '.score == 0 and possible > 0 and any(.tests[].output; test("infinite loop"))'
  submit_with_restart 'loop { std::mem::forget(vec![1_u8; 1 << 26]) }'
  sed -i 's/^memory=/memory=768/' "$root/source/settings.sh"
  grade "a memory leak in some tests" 'partial("memory")'
  submit_with_restart 'panic!()'
  sed -i 's/^visibility=.*/visibility=after_due_date/' "$root/source/settings.sh"
  grade "hidden seeds" 'partial("SEED=500[01]") and possible == 100 and
    (del(.tests[] | select(.visibility == "after_due_date")) | tostring |
      test("SEED=") and (test("SEED=500[01]") | not))'
  sed -i 's/^visibility=.*/visibility=visible/' "$root/source/settings.sh"
  submit_with_restart 'misspelt()'
  grade "a compile error" 'rejected("misspelt")'
  echo 'not an archive' >"$submission/work.zip"
  grade "a damaged archive" 'rejected("work.zip cannot be unpacked")'
  grade "an empty upload" 'rejected("found no ")'
  submit_with_restart ''
  echo 'export RUSTC_WRAPPER=/bin/false' >>"$root/source/environment.sh"
  grade "a machine that cannot compile" '.output | contains("Not graded") and contains("its own solution")'
  rm "$root/source/target/debug/xtask" # a hard link to cargo's own copy
  printf '#!/bin/sh\nkill -KILL $$\n' | install /dev/stdin "$root/source/target/debug/xtask"
  grade "a grader that is killed" '.score == 0 and (.output | contains("was killed"))'
}

test_language() {
  local given=lab/design/languages/$1
  set_up PROJECTS=design-rpc,design-raft LANGUAGE="$1"
  tar -czf "$submission/work.tgz" -C "$given" .
  grade "a correct solution in $1" 'full and .leaderboard[0].value > 50'
  cp -r "$given/rpc" "$given/starter/raft" "$submission"
  grade "one of two projects" 'partial("milestone 1") and .leaderboard[0].value == 0'
  cp -r "$given/rpc" "$submission"
  sed -i '$a )' "$submission"/rpc/solution.*
  grade "a syntax error" '.score == 0 and any(.output, .tests[].output; test("syntax"; "i"))'
}

test_guided() {
  set_up PROJECTS=2aa EDITION=3-partial
  cp -r raft-core/src "$submission"
  grade "correct exercises" full
  check_compiled_only raft_core
  cp raft-core/src/{election.rs,log/mod.rs,quorum/majority.rs} "$submission"
  grade "three of four files, without directories" 'partial("not yet implemented") and (.output | contains("is not in the upload"))'
  sed '/lab:begin 2AA/a misspelt();' raft-core/src/election.rs >"$submission/election.rs"
  grade "a compile error" 'rejected("misspelt\\(\\);")'
  cp tests/released/0ee7bfd4/submission.tar.xz "$submission"
  grade "a handout of an excluded edition" '.output | contains("must set EDITION=2")'
  set_up PROJECTS=2aa
  cp tests/released/0ee7bfd4/submission.tar.xz "$submission"
  grade "a handout of edition 2" 'full and (.output | contains("edition 2 (partial handout)"))'
  check_compiled_only raft_core
}

(($#)) || set -- rust guided go python
for kind; do
  case $kind in
    rust) test_rust ;;
    guided) test_guided ;;
    *) test_language "$kind" ;;
  esac
done
say "the autograder gave the expected results"
