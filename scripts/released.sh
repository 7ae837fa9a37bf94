#!/usr/bin/env bash
# Builds the programs or the tests of releases from the repository's history.
#
#   scripts/released.sh [RELEASE...]           the programs; by default, of all releases that support a rolling upgrade
#   scripts/released.sh --tests [RELEASE...]   the process tests, for tests/released/compare; by default, of all releases
#
# They are built once per machine, kept in the user's cache directory, and linked as target/released/RELEASE and
# target/released/tests-RELEASE.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH"
readonly RELEASED_PROGRAMS=(tinykv-server tinykv-scheduler tinykv-ctl)
# Builds run here, outside the checkout, because cargo would also apply the checkout's .cargo/config.toml.
readonly CACHES=${XDG_CACHE_HOME:-$HOME/.cache}/tinykv
readonly COMPARE=$PWD/tests/released/compare
# The tests of all releases share it, so that their dependencies compile once.
readonly TESTS_WORK=$CACHES/released-tests.making

# Unpacks a release into a directory. The files get the current time, so that cargo sees them as changed.
unpack() {
  git cat-file -e "$1^{commit}" 2>/dev/null ||
    die "this clone lacks the released commit $1; run 'git fetch --unshallow', or clone with the full history"
  git archive "$1" | tar -xm -C "$2"
}

build_programs() (
  local release=$1 cache=$2 profile=release options=(--release -p server -p scheduler -p tinykv-ctl)
  say "building the programs of $release into $cache; this takes 10 to 15 minutes, on the first run only"
  work=$cache.making
  rm -rf "$work"
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work/source" "$work/programs"
  unpack "$release" "$work/source"
  # Through e74a79e8 the development profile is optimised.
  if git merge-base --is-ancestor "$release" e74a79e8; then profile=debug options=(--workspace); fi
  cd "$work/source"
  CARGO_INCREMENTAL=0 cargo build --locked "${options[@]}" --target-dir "$work/target" \
    "${RELEASED_PROGRAMS[@]/#/--bin=}"
  cp "${RELEASED_PROGRAMS[@]/#/$work/target/$profile/}" "$work/programs"
  mv -T "$work/programs" "$cache"
)

build_tests() (
  local release=$1 cache=$2 version library
  say "building the tests of $release into $cache; this takes a few minutes, on the first run only"
  rm -rf "$TESTS_WORK/source" "$TESTS_WORK/tests"
  mkdir -p "$TESTS_WORK/source" "$TESTS_WORK/tests"
  unpack "$release" "$TESTS_WORK/source"
  cd "$TESTS_WORK/source"
  # Any cached RocksDB of the right version will do, such as that of `make build`.
  version=$(sed -n '/^name = "librocksdb-sys"/{n;s/.*+\(.*\)"/\1/p}' Cargo.lock)
  for library in "$CACHES/rocksdb-$version"-????????????????; do
    if [[ -f $library/librocksdb.a ]]; then export ROCKSDB_LIB_DIR=$library; fi
  done
  bash "$COMPARE/build.sh" "$TESTS_WORK/target" "$TESTS_WORK/tests"
  mv -T "$TESTS_WORK/tests" "$cache"
)

mkdir -p "$CACHES"
if [[ ${1:-} == --tests ]]; then
  shift
  kind=tests prefix=tests- suffix=-$(cat "$COMPARE"/{build.sh,assertions.rs} | sha256sum | cut -c 1-16)
  mapfile -t releases < <(released_commits)
  exec 8>"$TESTS_WORK.lock"
  flock 8
else
  kind=programs prefix='' suffix=''
  mapfile -t releases < <(released_commits rolling)
fi
((${#releases[@]} > 0)) || die "docs/reference/versions.md lists no release to build the $kind of; repair its table"

if (($# == 0)); then set -- "${releases[@]}"; fi
# In an older checkout this is a link into one release's cache.
if [[ -L target/released ]]; then rm target/released; fi
mkdir -p target/released
for release; do
  [[ " ${releases[*]} " == *" $release "* ]] || die "unknown release $release; choose from: ${releases[*]}"
  cache=$CACHES/released-$prefix$release$suffix
  exec 9>"$cache.lock"
  flock 9
  if [[ ! -d $cache ]]; then "build_$kind" "$release" "$cache"; fi
  ln -sfT "$cache" "target/released/$prefix$release"
  say "the $kind of $release are in target/released/$prefix$release"
done
if [[ $kind == tests && $* == "${releases[*]}" ]]; then rm -rf "$TESTS_WORK"; fi
