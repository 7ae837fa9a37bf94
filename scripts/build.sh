#!/usr/bin/env bash
# Compiles the four programs into target/debug, and shows the progress.
#
#   scripts/build.sh [--servers]     with the flag: all but tinykv, which a cluster does not need
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh
# shellcheck source=scripts/crates.sh
source scripts/crates.sh

export PATH="$HOME/.cargo/bin:$PATH"
# An incremental build keeps the compiler from inlining, which makes the programs a few percent slower.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
# For --version. Only the programs' own crates read it, so a new commit recompiles no library.
TINYKV_COMMIT=$(current_commit)
export TINYKV_COMMIT
claim_target_folder
variant=debug${TINYKV_UNOPTIMIZED:+-unoptimized}
take_crates "$variant"
if [[ ! -d $(target_folder)/debug/.fingerprint && ! -v TINYKV_UNOPTIMIZED ]]; then
  say "the first build takes up to a quarter of an hour on two cores; for a quick trial, make cluster OPTIMIZE=0 builds faster"
fi
# Both builds select the same packages, so they resolve the same features and compile nothing twice.
options=(--bins)
if [[ ${1:-} == --servers ]]; then options=(--bin=tinykv-{server,scheduler,ctl}); fi
if [[ -v TINYKV_UNOPTIMIZED ]]; then
  # A package's own level in Cargo.toml takes precedence over CARGO_PROFILE_DEV_OPT_LEVEL.
  for package in backup scheduler; do options+=(--config "profile.dev.package.$package.opt-level=0"); done
fi
with_progress "building" cargo build "${PROGRAM_PACKAGES[@]}" "${options[@]}"
if [[ ${1:-} == --servers ]]; then exit; fi
if [[ -v TINYKV_UNOPTIMIZED ]]; then
  say "these programs are not optimised: pass OPTIMIZE=0 to make shell too, and restart the cluster without it before you benchmark"
fi
keep_crates "$variant" "$variant"
