#!/usr/bin/env bash
# Builds tinykv-tester, and prints its path.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
export PATH="$HOME/.cargo/bin:$PATH"

target=$(target_folder)
bash scripts/setup.sh raft-peer >&2
[[ -e $target/tester/tinykv-tester ]] || say "building the tester (first run only)" >&2
cargo build --quiet --locked --manifest-path lab/design/tester/Cargo.toml --target-dir "$target" --profile tester
echo "$target/tester/tinykv-tester"
