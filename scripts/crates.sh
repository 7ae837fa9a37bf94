# The cache of compiled dependencies, with which a new clone starts. Source this file after lib.sh.
#
# Cargo's fingerprints decide which cached units a build can use, so the cache outlives a change of the manifests.
# The tree's own packages are never cached: cargo identifies them by relative path, and would confuse two clones.
# shellcheck shell=bash

# The cache's directory for this compiler and its settings.
crates_folder() {
  local key
  key=$({
    rustc -vV
    cat .cargo/config.toml scripts/crates.sh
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
  mkdir -p "$target"
  # Cargo's own lock, because an editor may start a build meanwhile.
  exec 7>>"$target/.cargo-lock"
  flock --nonblock 7 || exit 0
  lock_crates "$cache"
  if [[ -d $target/.fingerprint || ! -d $kept ]]; then exit 0; fi
  rm -rf "$target/.fingerprint.copying"
  # The fingerprints appear last, so cargo never trusts the files of an interrupted copy.
  cp -a --reflink=auto "$kept"/{build,deps} "$target"
  cp -a --reflink=auto "$kept/.fingerprint" "$target/.fingerprint.copying"
  mv -T "$target/.fingerprint.copying" "$target/.fingerprint"
)

# Prints the entries of a profile's directory that belong to third-party packages of the lock files. A fingerprint's
# name is PACKAGE-HASH, and the unit's other entries have the same hash.
#   dependency_entries DIRECTORY LOCK_FILE ...
dependency_entries() {
  (
    cd "$1" || exit
    # A unit with a relative source path is the tree's own, even if it has a dependency's name, as a former patch does.
    find build deps -maxdepth 2 -name '*.d' -exec awk 'FNR == 1 && /\.d: [^\/]/ { print "own/" FILENAME }' {} +
    find .fingerprint build deps -mindepth 1 -maxdepth 1
  ) | awk -F '"' '
    !is_entry && /^name = / { name = $2 }
    !is_entry && /^source = / { downloaded[name] }
    !is_entry { next }
    { hash = $0; sub(/.*-/, "", hash); sub(/\..*/, "", hash); name = $0; sub(/-[^-]*$/, "", name) }
    /^own\// { own[hash] }
    sub(/^\.fingerprint\//, "", name) && name in downloaded && !(hash in own) { wanted[hash] }
    hash in wanted' "${@:2}" is_entry=1 -
}

# Caches the dependencies in a profile's directory, once for each purpose and version of the manifests. Removes the
# caches of other compilers.
#   keep_crates debug|debug-unoptimized|quick PURPOSE
keep_crates() (
  shopt -s nullglob
  locks=(Cargo.lock {lab/design,tests}/*/Cargo.lock)
  cache=$(crates_folder) manifests=$(cat Cargo.toml "${locks[@]}" | sha256sum | cut -c1-16)
  kept=$cache/$1 target=$(target_folder)/${1%-unoptimized}
  # The stamps are copied with the fingerprints, so they always describe the units beside them.
  stamp=.fingerprint/for.$2.$manifests
  touch "$target/$stamp"
  lock_crates "$cache"
  if [[ -f $kept/$stamp ]]; then exit 0; fi
  find "$(dirname "$cache")" -maxdepth 1 -name 'crates-*' ! -name "$(basename "$cache")" -exec rm -rf {} +
  rm -rf "$kept".{making,old}
  mkdir -p "$kept.making"/{.fingerprint,build,deps}
  # The posix format keeps the fractions of seconds that cargo compares.
  dependency_entries "$target" "${locks[@]}" | tar -C "$target" --format=posix -cf - -T - | tar -C "$kept.making" -xf -
  cp "$target"/.fingerprint/for.*."$manifests" "$kept.making/.fingerprint"
  # An interrupted removal must not leave a part of the cache under its name.
  if [[ -d $kept ]]; then mv -T "$kept" "$kept.old"; fi
  mv -T "$kept.making" "$kept"
  rm -rf "$kept.old"
)
