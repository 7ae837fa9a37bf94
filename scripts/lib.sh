# Helpers that the other scripts share. To be sourced, not run; the sourcing script has set -euo pipefail.
# shellcheck shell=bash

# Selects the release programs for cargo. Without -p they would get the features that the test crates ask for.
# shellcheck disable=SC2034 # for the sourcing script
readonly PROGRAM_PACKAGES=(-p server -p scheduler -p tinykv-ctl -p tinykv) PROGRAMS=(tinykv-server tinykv-scheduler tinykv-ctl tinykv)

# The scripts work on clusters of their own, not on the one that the user's tools are set up for.
unset TINYKV_SCHEDULER TINYKV_KEYSPACE TINYKV_CA_PATH TINYKV_CERT_PATH TINYKV_KEY_PATH

# Where scripts/setup.sh links Go and Python if the machine's own are too old.
readonly TOOLCHAINS=$HOME/.cache/tinykv/bin
export PATH="$TOOLCHAINS:$PATH"

# Prints one line on stderr and ends the script.
die() {
  printf 'error: %s\n' "$*" >&2
  exit 1
}

# Prints a line that says what happens next.
say() {
  printf '%s\n' "==> $*"
}

# True if something accepts connections on the port of this machine.
port_is_busy() {
  (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

# The first of a row of 41 ports (as many as a cluster may use) that nobody listens on.
free_ports() {
  local first port
  for first in $(seq 20400 100 31900); do
    for port in $(seq "$first" $((first + 40))); do
      if port_is_busy "$port"; then continue 2; fi
    done
    echo "$first"
    return
  done
  die "found no free range of 41 ports"
}

# The oldest Rust version that compiles the tree.
minimum_rust_version() {
  sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml
}

# The version of the workspace's crates.
package_version() {
  sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml
}

# The abbreviated commit of this tree. Prints nothing if git does not track the tree, as in a handout or a source archive.
current_commit() {
  if git cat-file -e HEAD:./Cargo.toml 2>/dev/null; then git rev-parse --short=7 HEAD; fi
}

# The released commits, from the oldest on. With the argument `rolling`, only those that support a rolling upgrade.
released_commits() {
  awk -F '[|` ]+' -v upgrade="${1:-}" '/^[|] `/ && (upgrade == "" || $6 == upgrade) { print $2 }' docs/reference/versions.md
}

# The folder where cargo puts what it builds.
target_folder() {
  cargo metadata --format-version 1 --no-deps | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p'
}

# True if OPTIMIZE selects the release programs instead of the development build.
is_optimized() {
  [[ ${OPTIMIZE:-0} == [01] ]] || die "OPTIMIZE must be 0 or 1, not '$OPTIMIZE'"
  [[ ${OPTIMIZE:-0} == 1 ]]
}

# The directory of the programs that OPTIMIZE selects.
programs_folder() {
  if is_optimized; then echo "$(target_folder)/release"; else echo "$(target_folder)/debug"; fi
}

# Where scripts/setup.sh installs the linters. The name changes with their pinned versions.
linters_folder() {
  local digest
  digest=$(cat scripts/linters/{install.sh,package-lock.json,requirements.txt} | sha256sum)
  echo "${XDG_CACHE_HOME:-$HOME/.cache}/tinykv/linters-${digest:0:16}"
}

# Where scripts/setup.sh installs the engines of the deployment tests. The name changes with their recipe.
engines_folder() {
  local digest
  digest=$(sha256sum <deploy/test/install.sh)
  echo "${XDG_CACHE_HOME:-$HOME/.cache}/tinykv/engines-${digest:0:16}"
}

# The path of Kubernetes' API server: that of the deployment tests, or else a copy that needs no root to install.
kube_apiserver() {
  if [[ -e $(engines_folder)/complete && -x $(engines_folder)/conda/bin/kube-apiserver ]]; then
    echo "$(engines_folder)/conda/bin/kube-apiserver"
  else
    echo "${XDG_CACHE_HOME:-$HOME/.cache}/tinykv/kubernetes-1.34/bin/kube-apiserver"
  fi
}

# Ends the script if the target folder holds what another copy of the tree has built. cargo tells the crates of two copies apart by their
# place in the tree alone, so in a shared folder it takes one copy's builds for the other's, without a word.
claim_target_folder() {
  local folder owner claimed
  folder=$(target_folder)
  mkdir -p "$folder"
  owner=$(cat "$folder/built-from" 2>/dev/null) || owner=$PWD
  # In a copy of a target directory, this still names the original, so the claim does not apply.
  claimed=$(cat "$folder/built-into" 2>/dev/null) || claimed=$owner/target
  if [[ $claimed -ef $folder && ! $owner -ef . && -f $owner/Cargo.toml ]]; then
    die "the target directory $folder is used by the checkout in $owner; unset CARGO_TARGET_DIR, or set it to a directory for this checkout only"
  fi
  pwd -P >"$folder/built-from"
  (cd "$folder" && pwd -P >built-into)
}
