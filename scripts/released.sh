#!/usr/bin/env bash
# Builds the programs of the release a417eff from the repository's history, for the tests of a rolling upgrade.
#
# They are built once per machine, kept in the user's cache directory, and linked as target/released.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH"
readonly RELEASE=a417eff
readonly RELEASED_PROGRAMS=(tinykv-server tinykv-scheduler tinykv-ctl)
readonly CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/tinykv/released-$RELEASE

build() (
  git cat-file -e "$RELEASE^{commit}" 2>/dev/null ||
    die "this clone lacks the released commit $RELEASE; run 'git fetch --unshallow', or clone with the full history"
  say "building the programs of $RELEASE into $CACHE; this takes about ten minutes, on the first run only"
  # Outside the checkout, because cargo would also apply the checkout's .cargo/config.toml.
  work=$CACHE.making
  rm -rf "$work"
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work/source" "$work/programs"
  git archive "$RELEASE" | tar -x -C "$work/source"
  cd "$work/source"
  # The release's own `make build` uses this profile too, which is optimised.
  CARGO_INCREMENTAL=0 cargo build --locked --workspace --target-dir "$work/target" "${RELEASED_PROGRAMS[@]/#/--bin=}"
  cp "${RELEASED_PROGRAMS[@]/#/$work/target/debug/}" "$work/programs"
  mv -T "$work/programs" "$CACHE"
)

mkdir -p "$(dirname "$CACHE")" target
exec 9>"$CACHE.lock"
flock 9
if [[ ! -d $CACHE ]]; then build; fi
ln -sfT "$CACHE" target/released
say "the programs of $RELEASE are in target/released"
