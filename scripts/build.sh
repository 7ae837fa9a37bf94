#!/usr/bin/env bash
# Compiles the four programs, and shows the progress. With OPTIMIZE=1 it always compiles all release programs.
#
#   scripts/build.sh                     all of them
#   scripts/build.sh --servers           only the store and the scheduler, and tinykv-ctl
#   scripts/build.sh --without-backups   only a development tinykv, without the backup commands and their many packages
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh

export PATH="$HOME/.cargo/bin:$PATH"
case ${1:-} in
  --servers) options=(--bin=tinykv-{server,scheduler,ctl}) ;;
  --without-backups) options=(--bin=tinykv --no-default-features --features xtask/default) ;;
  *) options=("${PROGRAMS[@]/#/--bin=}") ;;
esac
# A development build selects no packages, so that it has the features of `cargo test` and shares its crates.
# A release build is never partial, because cargo would compile the servers again for another selection of programs.
activity=building
if is_optimized; then options=(--release "${PROGRAM_PACKAGES[@]}" --bins) activity='building with OPTIMIZE=1'; fi
claim_target_folder
if [[ ! -e $(programs_folder)/tinykv-server ]]; then
  say "the first build takes several minutes; docs/contribute/building.md has the times"
fi
with_progress "$activity" cargo build "${options[@]}"
