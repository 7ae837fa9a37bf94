#!/usr/bin/env bash
# Builds tinykv-tester, and prints its path. TINYKV_TESTER=file names one that is built already, as in a package.
set -euo pipefail
if [[ -n ${TINYKV_TESTER:-} ]]; then
  "$TINYKV_TESTER" --version >/dev/null
  realpath "$(command -v "$TINYKV_TESTER")"
  exit
fi
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
export PATH="$HOME/.cargo/bin:$PATH"

target=$(target_folder)
bash scripts/setup.sh raft-peer >&2
[[ -e $target/tester/tinykv-tester ]] || say "building the tester (first run only)" >&2
cargo build --quiet --locked --manifest-path lab/design/tester/Cargo.toml --target-dir "$target" --profile tester
echo "$target/tester/tinykv-tester"
