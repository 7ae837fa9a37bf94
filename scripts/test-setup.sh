#!/usr/bin/env bash
# Tests scripts/setup.sh on mock machines, the claim on a target directory, and a checkout with autocrlf=true.
# Installs nothing: a mock machine's PATH has only mocks and basic tools.
# shellcheck disable=SC2016 # the mocks expand their own variables
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
tree="$scratch/my lab" home="$scratch/my home"
mkdir "$tree"
cp --parents .gitattributes Cargo.toml scripts/{lib,setup}.sh "$tree"

#   mock NAME [COMMANDS]
mock() {
  printf '#!/bin/sh\necho "%s $*" >>"$HOME/calls"\n%s\n' "$1" "${2:-}" >"$home/mocks/$1"
  chmod +x "$home/mocks/$1"
}

# Starts a case with an ordinary user on Debian 13, and these programs installed. sudo rejects the user.
#   machine CASE PROGRAM ...
machine() {
  local name
  say "$1"
  rm -rf "$home"
  mkdir -p "$home"/{bin,mocks,.cargo/bin}
  for name in cut dirname env ln mkdir rm sed sh sort true; do ln -s "$(type -P "$name")" "$home/bin"; done
  for name in bzip2 cc git unshare xz; do mock "$name"; done
  for name in curl wget; do mock "$name" 'echo "ln -s ../../mocks/cargo ~/.cargo/bin"'; done
  mock apt-cache 'echo "  Candidate: 1.27.1-3"'
  mock apt-get 'case $* in *rustup) ln -s ../mocks/rustup ~/bin ;; esac'
  mock cargo "echo cargo $(minimum_rust_version).0"
  mock id 'echo 1000'
  mock rustup 'ln -sf ../mocks/cargo ~/bin'
  mock sudo 'exit 1'
  for name in apt-cache apt-get id "${@:2}"; do ln -s "../mocks/$name" "$home/bin"; done
}

setup() { env -i HOME="$home" PATH="$home/bin" "$BASH" "$tree/scripts/setup.sh" "$@" >"$home/output" 2>&1; }
succeeds() { setup "$@" || die "setup.sh failed: $(<"$home/output")"; }
called() { grep -qE "^($1)" "$home/calls" || die "setup.sh did not call: $1"; }
not_called() { if grep -E "^($1)" "$home/calls"; then die "setup.sh must not make the calls above"; fi; }
fails_with() {
  if setup "${@:2}" || ! grep -q "$1" "$home/output"; then die "expected the error '$1', not: $(<"$home/output")"; fi
}

machine "Rust and a linker are enough" cargo cc sudo
succeeds
not_called 'sudo|apt-get'
fails_with 'administrator to run: apt-get install git$' git

machine "the Makefile and the parts of test-all ask only for valid tasks" cargo cc
fails_with 'valid tasks: ' misspelled
valid=" $(sed -n 's/.*valid tasks: //p' "$home/output") "
targets=$(grep -ohE 'setup-[a-z0-9+-]+' Makefile tests/tiers.toml | sort -u)
for target in $targets; do
  tasks=$(make --dry-run "$target" | grep -oP '^bash scripts/setup.sh\K.*')
  for task in $tasks; do
    [[ $valid == *" $task "* ]] || die "$target asks for the unknown task '$task'"
  done
done

for installer in curl wget rustup; do
  for sudo in '' sudo; do
    machine "Rust is installed with $installer${sudo:+, although sudo rejects the user}" cc "$installer" ${sudo:+"$sudo"}
    succeeds
    called "$installer"
    not_called 'sudo|apt-get'
  done
done

machine "a failed download is an error" cc curl
mock curl 'exit 6'
fails_with 'the Rust installer failed'

for sudo in '' sudo; do
  machine "a missing linker is named${sudo:+, although sudo rejects the user}" cargo ${sudo:+"$sudo"}
  fails_with 'administrator to run: apt-get install gcc libc6-dev$'
done

machine "grading works without bubblewrap if sudo rejects the user" cargo cc git bzip2 xz unshare sudo
succeeds grading

machine "sudo installs the linker, and git with it" cargo sudo
mock sudo 'exec "$@"'
succeeds
called 'apt-get install .* gcc'
called 'apt-get install .* git'

machine "root gets the distribution's rustup" cc curl
mock id 'echo 0'
succeeds
called 'rustup default'
not_called curl

machine "a failure of apt-get matters only for a required package" cargo cc
mock id 'echo 0'
mock apt-get 'exit 100'
succeeds
fails_with 'apt-get failed' api

machine "a recent Python is used as it is" cargo cc python3
mock python3 'echo Python 3.15.0'
succeeds python
not_called 'python3 -m'

machine "an old Python is replaced for the targets, but not for the user" cargo cc micromamba python3
mock python3 'echo Python 3.9.2'
mock new-python 'echo Python 3.15.0'
mock micromamba 'mkdir -p "$5/bin" && ln -s ~/mocks/new-python "$5/bin/python3"'
succeeds python
[[ $("$home/.cache/tinykv/bin/python3") == "Python 3.15.0" && ! -e $home/.cargo/bin/python3 ]] ||
  die "setup.sh did not link the new Python into the cache alone"

machine "without a conda client, uv downloads Python" cargo cc python3
mock python3 'case $2 in venv) mkdir -p "$3/bin" && ln -s ~/mocks/pip ~/mocks/uv "$3/bin" ;; "") echo Python 3.10.12 ;; esac'
mock pip
mock uv 'exit 2'
fails_with 'uv could not download Python; install Python 3.15' python
mock new-python 'echo Python 3.15.0'
mock uv 'case $2 in
  install) ln -s ~/mocks/new-python "$UV_PYTHON_INSTALL_DIR/python3" ;;
  find) echo "$UV_PYTHON_INSTALL_DIR/python3.15" ;;
esac'
succeeds python

machine "an old JDK is named" cargo cc javac mvn
mock javac 'echo javac 17.0.15'
mock mvn 'echo 3.10.3'
fails_with 'needs JDK 25' java
mock javac 'echo javac 25.0.3'
succeeds java

say "only a shared target directory is refused"
#   claim TREE [TARGET]
claim() (
  cd "$1"
  target=${2:-$1/target}
  # shellcheck disable=SC2317,SC2329 # claim_target_folder calls it
  target_folder() { echo "$target"; }
  claim_target_folder
)
claim "$tree"
ln -s "$tree" "$scratch/link"
claim "$scratch/link"
cp -a "$tree" "$scratch/copy"
claim "$scratch/copy"
claim "$tree" "$scratch/shared"
for shared in "$tree/target" "$scratch/link/target" "$scratch/shared"; do
  if claim "$scratch/copy" "$shared" 2>/dev/null; then die "two trees could claim $shared"; fi
done

say "a checkout with autocrlf=true changes no file"
mkdir "$tree/fixtures"
printf 'a\r\nb\n' >"$tree/fixtures/mixed.csv"
printf '\0\r\n\n' >"$tree/binary"
git -c init.defaultBranch=main init --quiet "$tree"
git -C "$tree" -c core.autocrlf=true add --all --force
git -C "$tree" -c core.autocrlf=true checkout-index --all --prefix="$scratch/checkout/"
diff -rq --exclude=.git "$tree" "$scratch/checkout" || die "git converted the files above; correct .gitattributes"
