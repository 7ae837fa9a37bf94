#!/usr/bin/env bash
# `make chaos`: builds the driver in server/benches/chaos, and runs it in place of this shell, so that it receives Ctrl-C.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh
# shellcheck source=scripts/crates.sh
source scripts/crates.sh

export PATH="$HOME/.cargo/bin:$PATH"
# The profile and features of `make test`, whose crates are then reused.
readonly BUILD=(cargo build --profile quick --workspace --features xtask/upkeep --bench chaos)

claim_target_folder
take_crates quick
with_progress "building the driver" "${BUILD[@]}"
cargo build --quiet --profile quick -p chaos-preload
driver=$("${BUILD[@]}" --quiet --message-format json | sed -n 's|.*"executable":"\([^"]*/chaos-[0-9a-f]*\)".*|\1|p')

target=$(realpath "$(target_folder)")
export TINYKV_PROGRAMS=${TINYKV_PROGRAMS:-$target/debug} OUT=${OUT:-$target/chaos}
export TINYKV_CHAOS_PRELOAD=$target/quick/libchaos_preload.so
unset TINYKV_KEYSPACE
# In a private mount namespace, the disks are hidden from the machine, and are released with the last process.
if unshare --mount true 2>/dev/null; then exec unshare --mount "$driver" --own-disks; fi
exec "$driver"
