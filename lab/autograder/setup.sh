#!/usr/bin/env bash
# Gradescope runs this once, as root and with a network, when it builds the autograder's image. It installs the
# toolchains, and compiles everything that does not depend on a submission.
set -euo pipefail
cd "$(dirname "$0")"
bundle=$PWD
declare language projects selection tasks
# shellcheck source=/dev/null
source ./settings.sh

# The bundle contains the solution.
chmod 700 .

export HOME=${HOME:-$(getent passwd "$(id -u)" | cut -d: -f6)}
export CARGO_HOME=${CARGO_HOME:-$HOME/.cargo} RUSTUP_HOME=${RUSTUP_HOME:-$HOME/.rustup}
export PATH=$HOME/.cache/tinykv/bin:$HOME/.cargo/bin:$CARGO_HOME/bin:$PATH CARGO_TARGET_DIR=$bundle/target
# A container shows all of its host's processors, but does not have the memory to compile on them.
export CARGO_BUILD_JOBS=2

cd tinykv
if [[ $language != rust ]]; then tasks+=("$language"); fi
bash scripts/setup.sh "${tasks[@]}"

# The grader lists its files with git, and reads an earlier edition from its commit.
git -c init.defaultBranch=main init --quiet
git add --all --force
if [[ -e ../edition.pack ]]; then git unpack-objects -q <../edition.pack; fi

echo "compiling the grader, and the tests of $projects"
cargo build --quiet --locked -p xtask --features lab-tools/archives
if [[ $language != rust ]]; then TINYKV_TESTER=$(bash scripts/tester.sh); fi
export TINYKV_TESTER
"$CARGO_TARGET_DIR/debug/xtask" prepare-autograder "${selection[@]}"

# Cargo compares the times of files, which an image's layers round. With one time in the past, all that is compiled
# stays fresh, and a submission is newer whatever the clock of the machine that grades it says.
if [[ $language == rust ]]; then
  find "$CARGO_TARGET_DIR/grade" -exec touch --no-dereference --date=2020-01-01 {} +
fi

# A run has another environment. This file also shows that the set-up is complete.
declare -p PATH HOME CARGO_HOME RUSTUP_HOME CARGO_TARGET_DIR TINYKV_TESTER >"$bundle/environment.sh"
