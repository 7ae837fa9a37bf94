#!/usr/bin/env bash
# Prints the licences and notices of everything that is linked into the programs: the crates, and the C and C++ libraries in them.
#
#   scripts/notices.sh [tester]     for the four programs of the store, or for tinykv-tester
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH" LC_ALL=C

case ${1:-} in
  '') manifest=Cargo.toml packages=("${PROGRAM_PACKAGES[@]}") ;;
  tester) manifest=lab/design/tester/Cargo.toml packages=(-p tinykv-tester) ;;
  *) die "usage: $0 [tester]" ;;
esac
bash scripts/setup.sh notices >&2

# Prints "NAME VERSION", the licence, the authors and the directory of each third-party crate, separated by tabs.
linked_crates() {
  local linked
  linked=$(cargo tree --locked --manifest-path "$manifest" "${packages[@]}" --edges normal,no-proc-macro --prefix none | cut -d' ' -f1,2)
  cargo metadata --locked --manifest-path "$manifest" --format-version 1 --filter-platform "$(rustc --print host-tuple)" | jq -r --arg linked "$linked" '
    .packages[] | select(.source != null and ("\(.name) v\(.version)" | IN($linked | split("\n")[])))
    | ["\(.name) \(.version)", .license // "see its files", (.authors | join(", ") | sub("^$"; "its contributors")),
       (.manifest_path | rtrimstr("/Cargo.toml"))] | @tsv' | sort
}

# Prints the licence files in a directory. The pruned directories hold code that is not compiled.
licence_files() {
  find "$1" -mindepth 1 -maxdepth 4 -regextype egrep -type d -regex '.*/(contrib|docs|examples|programs|snappy|tests?)' -prune -o \
    -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'copyright*' -o -iname 'notice*' \) ! -name '*.rs' -printf '%P\n' | sort
}

crates=$(linked_crates)
[[ -n $crates ]] || die "cargo lists no dependencies of the programs"

cat <<'TEXT'
Third-party notices

The programs contain the Rust standard library (MIT OR Apache-2.0, by the Rust Project Developers) and the crates below.
The notices of a crate cover the C or C++ libraries that it includes. Where a component offers a choice of licences, it
is used under the permissive one, never under the GPL.

The crates are unmodified. The source code of each, including those under the Mozilla Public License, is available from
https://crates.io under its name and version.

TEXT
awk -F '\t' '{ printf "%s (%s), by %s\n", $1, $2, $3 }' <<<"$crates"

# Identical texts are printed once.
declare -A printed
while IFS=$'\t' read -r crate _ _ directory; do
  while IFS= read -r file; do
    printf '\n======== %s: %s\n\n' "$crate" "$file"
    checksum=$(sha256sum <"$directory/$file")
    if [[ -n ${printed[$checksum]:-} ]]; then
      echo "The same text as ${printed[$checksum]}."
    else
      printed[$checksum]="$crate: $file"
      cat "$directory/$file"
    fi
  done < <(licence_files "$directory")
done <<<"$crates"
