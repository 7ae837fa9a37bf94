#!/usr/bin/env bash
# Tests the cache of scripts/crates.sh with cargo, on small clones and a registry in a temporary directory.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

root=$PWD scratch=$(mktemp -d) purpose=build
trap 'rm -rf "$scratch"' EXIT
export PATH="$HOME/.cargo/bin:$PATH" XDG_CACHE_HOME="$scratch/my cache" CARGO_TERM_COLOR=never
unset CARGO_TARGET_DIR

#   package DIRECTORY NAME [DEPENDENCY ...]
package() {
  local name
  mkdir -p "$1/src"
  printf '[package]\nname = "%s"\nversion = "1.0.0"\nedition = "2024"\n[dependencies]\n' "$2" >"$1/Cargo.toml"
  : >"$1/src/lib.rs"
  for name in "${@:3}"; do
    echo "$name = '1'" >>"$1/Cargo.toml"
    echo "pub use ${name//-/_};" >>"$1/src/lib.rs"
  done
  # Older than any build, so that cargo would accept another clone's.
  touch -d 2020-01-01 "$1/src/lib.rs"
}

# Writes a clone, and enters it.
#   clone DIRECTORY PACKAGE [DEPENDENCY ...]
clone() {
  package "$scratch/$1" "${@:2}"
  cd "$scratch/$1"
  mkdir -p .cargo scripts
  cp "$root"/scripts/{lib,crates}.sh scripts
  printf 'source.crates-io.replace-with = "local"\nsource.local.directory = "%s"\n' "$scratch/registry" >.cargo/config.toml
}

build() {
  bash -euo pipefail -c ". scripts/lib.sh; . scripts/crates.sh; take_crates debug; cargo $purpose; keep_crates debug $purpose"
}

#   compiles PACKAGE ...
compiles() {
  local output
  output=$(build 2>&1) || die "the build failed: $output"
  [[ $(awk '$1 == "Compiling" { print $2 }' <<<"$output" | sort | xargs) == "$*" ]] ||
    die "expected cargo to compile exactly $*: $output"
}

for name in one app-two; do
  package "$scratch/registry/$name" "$name"
  echo 'fn main() {}' >"$scratch/registry/$name/build.rs"
  echo '{"files": {}}' >"$scratch/registry/$name/.cargo-checksum.json"
done

say "a new clone compiles only its own packages"
clone first app one
compiles app one
clone second app one
compiles app

say "an added dependency is compiled once, and the others stay cached"
clone third app one app-two
compiles app app-two
clone fourth app one app-two
compiles app

say "a package that has left the tree is not cached"
clone first renamed one
compiles renamed
clone fifth app one
compiles app

say "a patch that has left the tree is not cached"
for name in unpatched patched; do
  clone "$name" app one
  package patch one
  printf '[patch.crates-io]\none.path = "patch"\n' >>Cargo.toml
  compiles app one
  clone "$name" "$name" one
  compiles "$name"
done

say "a clone that has only checked its code does not displace the libraries for good"
clone built app one
compiles app
clone checked app one
cargo check --quiet
purpose=check compiles
clone refilling app one
compiles app one
clone refilled app one
compiles app

say "a build after an interrupted copy succeeds"
mkdir "$scratch/mocks"
printf '#!/bin/sh\n%s "$@"\ntruncate -s 1 target/debug/deps/lib*\nexit 130\n' "$(type -P cp)" >"$scratch/mocks/cp"
chmod +x "$scratch/mocks/cp"
clone interrupted app one
if PATH=$scratch/mocks:$PATH build; then die "the copy was not interrupted"; fi
compiles app
