#!/usr/bin/env bash
# Runs the lab's tools, and compiles them first if necessary. The arguments are those of `cargo x`.
#
# A handout names the version of its tools in lab/tools/version, and runs them without cargo, so that they never wait
# for another build. Delete that file if you edit the tools.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

# Few users edit the tools, and incremental state would slow their first build.
readonly OPTIONS=(-p xtask --config profile.dev.incremental=false)

# Silent if there is nothing to do. Unlike --quiet, this shows a wait for the build directory's lock.
build() {
  local line
  cargo build "${OPTIONS[@]}" 2>&1 </dev/null | while IFS= read -r line; do
    if [[ $line != *Finished*profile* ]]; then printf '%s\n' "$line" >&2; fi
  done
}

# A shared directory may have the program of another platform.
runs() { "$program" --help &>/dev/null; }

if [[ ! -e lab/tools/version ]]; then
  build
  exec cargo run -q "${OPTIONS[@]}" -- "$@"
fi

# `make handout` has left this program, if it ran on this machine.
program=${TINYKV_TOOLS_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/tinykv/tools}/$(<lab/tools/version)
if ! runs; then
  # The full handout's tools have more features than a partial one's.
  program=${CARGO_TARGET_DIR:-target}/tools-$(cat lab/tools/{version,Cargo.toml} | cksum | tr ' ' -)
  if ! runs; then
    echo "building the lab's tools, on the first run only" >&2
    build
    mkdir -p "${program%/*}"
    cp "$(target_folder)/debug/xtask" "$program.$$"
    mv "$program.$$" "$program"
  fi
fi
CARGO_MANIFEST_DIR=$PWD exec "$program" "$@"
