#!/usr/bin/env bash
# Builds tinykv-tester, and runs it with these arguments. Without arguments, prints its path.
# TINYKV_TESTER=file names one that is built already, as in a package.
set -euo pipefail

build() (
  cd "$(dirname "$0")/.."
  # shellcheck source=scripts/lib.sh
  source scripts/lib.sh
  export PATH="$HOME/.cargo/bin:$PATH"
  bash scripts/setup.sh raft-peer >&2 && target=$(target_folder) || exit
  [[ -e $target/tester/tinykv-tester ]] || say "building the tester (first run only)" >&2
  cargo build --quiet --locked --manifest-path lab/design/tester/Cargo.toml --target-dir "$target" --profile tester &&
    echo "$target/tester/tinykv-tester"
)

if [[ -n ${TINYKV_TESTER:-} ]]; then
  "$TINYKV_TESTER" --version >/dev/null
  tester=$(realpath "$(command -v "$TINYKV_TESTER")")
else
  tester=$(build)
fi
if (($# > 0)); then exec "$tester" "$@"; fi
echo "$tester"
