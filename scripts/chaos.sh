#!/usr/bin/env bash
# `make chaos`: builds the driver in tests/chaos/driver, and runs it in place of this shell, so that it receives Ctrl-C.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh
# shellcheck source=scripts/crates.sh
source scripts/crates.sh

export PATH="$HOME/.cargo/bin:$PATH"

claim_target_folder
take_crates quick
# Reuse the crates of `make test`. Cargo enables the features of dev-dependencies only if it also builds some test.
with_progress "building the driver" \
  cargo build --profile quick --workspace --features xtask/upkeep --bin chaos-driver --test compatibility
cargo build --quiet --profile quick -p chaos-preload

target=$(realpath "$(target_folder)")
driver=$target/quick/chaos-driver
export TINYKV_PROGRAMS=${TINYKV_PROGRAMS:-$target/debug} OUT=${OUT:-$target/chaos}
export TINYKV_CHAOS_PRELOAD=$target/quick/libchaos_preload.so
unset TINYKV_KEYSPACE
# In a private mount namespace, the disks are hidden from the machine, and are released with the last process.
if unshare --mount true 2>/dev/null; then exec unshare --mount "$driver" --own-disks; fi
exec "$driver"
