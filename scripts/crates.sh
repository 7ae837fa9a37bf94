# Crates of others are compiled once per machine: what a build has made of them is kept beside RocksDB's library, and a clone that has built
# nothing yet begins with it. To be sourced, not run, after lib.sh.
#
# cargo decides by its own fingerprints whether it can use what it finds; nothing here can make it use something else. Crates of the tree itself
# are never kept: cargo knows those of two clones apart by their place in the tree alone.
# shellcheck shell=bash

# The folder for this set of crates, compiler and profile.
crates_folder() {
  local key
  key=$({
    rustc -vV
    cat Cargo.lock Cargo.toml .cargo/config.toml scripts/crates.sh
    printf '%s' "${RUSTFLAGS:-}"
  } | sha256sum)
  printf '%s/tinykv/crates-%s' "${XDG_CACHE_HOME:-$HOME/.cache}" "${key:0:16}"
}

# Waits until no other clone takes or keeps crates. Holds until the calling subshell ends.
lock_crates() {
  mkdir -p "$(dirname "$1")"
  exec 8>"$(dirname "$1")/crates.lock"
  flock 8
}

# Copies the cached dependencies into a profile's directory, if nothing was built there yet.
#   take_crates debug|debug-unoptimized|quick
take_crates() (
  cache=$(crates_folder)
  kept=$cache/$1 target=$(target_folder)/${1%-unoptimized}
  lock_crates "$cache"
  if [[ -d $target/.fingerprint || ! -d $kept ]]; then exit 0; fi
  mkdir -p "$target"
  cp -a --reflink=auto "$kept"/{.fingerprint,build,deps} "$target"
)

# Caches the dependencies in a profile's directory, once for each purpose, and removes the caches of other versions.
#   keep_crates debug|debug-unoptimized|quick PURPOSE
keep_crates() (
  cache=$(crates_folder) purpose=$2 own=()
  kept=$cache/$1 target=$(target_folder)/${1%-unoptimized}
  lock_crates "$cache"
  if [[ -f $cache/for-$purpose ]]; then exit 0; fi
  # Folders are named after packages, files after libraries and programs.
  while IFS= read -r name; do
    own+=(--exclude="./*/$name-*" --exclude="./deps/${name//-/_}-*" --exclude="./deps/lib${name//-/_}-*")
  done < <(cargo metadata --format-version 1 --no-deps | grep -oE '"name":"[^"]*","(version|src_path)"' | cut -d'"' -f4 | sort -u)
  find "$(dirname "$cache")" -maxdepth 1 -name 'crates-*' ! -name "$(basename "$cache")" -exec rm -rf {} +
  rm -rf "$kept.making"
  mkdir -p "$kept.making"
  # The patterns must not match inside other packages' directories: every build script has the same name. The posix format
  # keeps the fractions of seconds that cargo compares.
  tar -C "$target" --format=posix --no-wildcards-match-slash "${own[@]}" -cf - ./.fingerprint ./build ./deps | tar -C "$kept.making" -xf -
  rm -rf "$kept"
  mv -T "$kept.making" "$kept"
  touch "$cache/for-$purpose"
)
