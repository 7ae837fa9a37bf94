#!/usr/bin/env bash
# Builds the programs of releases from the repository's history, for the tests of a rolling upgrade.
#
#   scripts/released.sh [RELEASE...]     by default, all releases that support a rolling upgrade
#
# They are built once per machine, kept in the user's cache directory, and linked as target/released/RELEASE.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH"
mapfile -t RELEASES < <(released_commits rolling)
((${#RELEASES[@]} > 0)) || die "docs/reference/versions.md lists no release with a rolling upgrade; repair its table"
readonly RELEASES
readonly RELEASED_PROGRAMS=(tinykv-server tinykv-scheduler tinykv-ctl)
readonly CACHES=${XDG_CACHE_HOME:-$HOME/.cache}/tinykv

build() (
  local release=$1 cache=$2
  git cat-file -e "$release^{commit}" 2>/dev/null ||
    die "this clone lacks the released commit $release; run 'git fetch --unshallow', or clone with the full history"
  say "building the programs of $release into $cache; this takes about ten minutes, on the first run only"
  # Outside the checkout, because cargo would also apply the checkout's .cargo/config.toml.
  work=$cache.making
  rm -rf "$work"
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work/source" "$work/programs"
  git archive "$release" | tar -x -C "$work/source"
  cd "$work/source"
  # The release's own `make build` uses this profile too, which is optimised.
  CARGO_INCREMENTAL=0 cargo build --locked --workspace --target-dir "$work/target" "${RELEASED_PROGRAMS[@]/#/--bin=}"
  cp "${RELEASED_PROGRAMS[@]/#/$work/target/debug/}" "$work/programs"
  mv -T "$work/programs" "$cache"
)

if (($# == 0)); then set -- "${RELEASES[@]}"; fi
# In an older checkout this is a link into one release's cache.
if [[ -L target/released ]]; then rm target/released; fi
mkdir -p "$CACHES" target/released
for release; do
  [[ " ${RELEASES[*]} " == *" $release "* ]] || die "unknown release $release; choose from: ${RELEASES[*]}"
  cache=$CACHES/released-$release
  exec 9>"$cache.lock"
  flock 9
  if [[ ! -d $cache ]]; then build "$release" "$cache"; fi
  ln -sfT "$cache" "target/released/$release"
  say "the programs of $release are in target/released/$release"
done
