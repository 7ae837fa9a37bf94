#!/usr/bin/env bash
# `make chaos`: builds the driver in tests/chaos/driver, and runs it in place of this shell, so that it receives Ctrl-C.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh

export PATH="$HOME/.cargo/bin:$PATH"

export OPTIMIZE=${OPTIMIZE:-1}
claim_target_folder
if [[ -z ${TINYKV_PROGRAMS:-} ]]; then bash scripts/build.sh; fi
# With --workspace, the driver shares the crates of `make test`.
with_progress "building the driver" cargo build --workspace --bin chaos-driver
cargo build --quiet -p chaos-preload

target=$(realpath "$(target_folder)")
driver=$target/debug/chaos-driver
export TINYKV_PROGRAMS=${TINYKV_PROGRAMS:-$(programs_folder)} OUT=${OUT:-$target/chaos}
export TINYKV_CHAOS_PRELOAD=$target/debug/libchaos_preload.so
unset TINYKV_KEYSPACE
# In a private mount namespace, the disks are hidden from the machine, and are released with the last process.
if unshare --mount true 2>/dev/null; then exec unshare --mount "$driver" --own-disks; fi
exec "$driver"
