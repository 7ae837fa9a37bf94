#!/usr/bin/env bash
# Checks that the public Rust API of the working tree is compatible with every release.
#
#   scripts/check-api.sh [--latest]     with --latest, only with the latest release
#
# The check fails on a finding that tests/released/api-exceptions.txt does not list, and on a listed finding that no
# longer occurs. It sees removed libraries, Cargo features and items, and additions that break callers. It does not see
# a changed parameter, return or field type, or an item that moves behind a feature.
#
# It also fails on an unreleased public struct or enum that could not grow once released, and if the workspace does not
# compile without its `compat` modules.
#
# The first run installs cargo-semver-checks into ~/.cache/tinykv and documents the releases. Later runs document only
# the working tree, and compare only the libraries whose items have changed.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

mapfile -t RELEASES < <(released_commits)
((${#RELEASES[@]} > 0)) || die "docs/reference/versions.md lists no release; repair its table"
case $* in
  '') only='' ;;
  --latest) only=${RELEASES[-1]} RELEASES=("${RELEASES[-1]}") ;;
  *) die "usage: $0 [--latest]" ;;
esac
readonly RELEASES
readonly EXCEPTIONS=tests/released/api-exceptions.txt
# Each version reads only a few versions of rustdoc's JSON format, so a new Rust release can require a newer one.
readonly TOOL_VERSION=0.52.0
readonly TOOL_ROOT=${XDG_CACHE_HOME:-$HOME/.cache}/tinykv/cargo-semver-checks-$TOOL_VERSION
readonly TOOL=$TOOL_ROOT/bin/cargo-semver-checks
readonly PREPARE=$PWD/scripts/check-api.jq
# A profile of its own ignores the per-package overrides of each manifest, so all trees share their dependencies.
readonly PROFILE=(--profile api --config 'profile.api.inherits="release"' --config profile.api.opt-level=0
  --config 'profile.api.lto="off"' --config profile.api.codegen-units=16)
export LC_ALL=C

require_releases() {
  local release
  for release in "${RELEASES[@]}"; do
    git cat-file -e "$release^{commit}" 2>/dev/null ||
      die "this clone lacks the released commit $release; run 'git fetch --unshallow', or clone with the full history"
  done
}

install_tool() {
  say "installing cargo-semver-checks $TOOL_VERSION into $TOOL_ROOT; this takes a few minutes, on the first run only"
  cargo install --quiet --locked "${PROFILE[@]}" --root "$TOOL_ROOT" --target-dir "$WORK/tool" \
    "cargo-semver-checks@$TOOL_VERSION"
  rm -rf "$WORK/tool"
}

# Applies a jq filter to each package of the workspace in the current directory.
each_package() {
  cargo metadata --format-version 1 --no-deps | jq -r ".packages[] | $1"
}

# Writes LIBRARY.json for each library of a tree, and the list of its Cargo features, into a new directory.
document() (
  local tree=$1 output=$2 files
  cd "$tree"
  export CARGO_TARGET_DIR=$WORK/build RUSTC_BOOTSTRAP=1
  # Nothing is linked. With any directory named here, no tree compiles RocksDB.
  export ROCKSDB_LIB_DIR=$WORK
  export RUSTDOCFLAGS='-Z unstable-options --output-format json --cap-lints allow'
  RUSTDOCFLAGS+=' --document-private-items --document-hidden-items'
  # cargo would take the workspace crates of the previous tree for this tree's.
  if [[ ! -f $WORK/built-from || $(<"$WORK/built-from") != "$PWD" ]]; then
    rm -rf "$WORK/built-from" "$WORK/build/doc"
    each_package '"--package=" + .name' | xargs cargo clean --quiet "${PROFILE[@]}"
    echo "$PWD" >"$WORK/built-from"
  fi
  cargo doc --quiet --locked --workspace --all-features --no-deps --lib "${PROFILE[@]}"

  rm -rf "$output" "$output.part"
  mkdir -p "$output.part"
  each_package '.name + "/" + (.features | keys[] | select(. != "default"))' | sort >"$output.part/features"
  files=$(each_package '.targets[] | select(any(.kind[]; . == "lib" or . == "rlib"))
    | (.name | gsub("-"; "_")) + ".json"')
  cd "$WORK/build/doc"
  # shellcheck disable=SC2086 # names of libraries are words
  jq -nr -f "$PREPARE" $files | (cd "$output.part" && awk -F '\t' '{ print $2 > ($1 ".json") }')
  mv "$output.part" "$output"
)

document_release() {
  local release=$1 tree=$WORK/trees/$1
  say "documenting release $release"
  rm -rf "$tree"
  mkdir -p "$tree"
  git archive "$release" | tar -x -C "$tree"
  document "$tree" "$CACHE/$release"
  rm -rf "$tree"
}

# Prints the breaking changes between two versions of a library as "LINT: ITEM", without source locations.
compare() {
  local old=$1 new=$2 result status=0
  if cmp -s "$old" "$new"; then return; fi
  result=$CACHE/result-$(cat "$old" "$new" | git hash-object --stdin)
  if [[ ! -f $result ]]; then
    "$TOOL" semver-checks --color never --release-type minor --baseline-rustdoc "$old" --current-rustdoc "$new" \
      >"$WORK/report" 2>"$WORK/log" || status=$?
    awk '/^--- / { lint = ($2 == "failure" ? $3 : ""); listed = 0 }
         listed && lint && sub(/^  /, "") { print lint, $0 }
         /^Failed in:/ { listed = 1 }' "$WORK/report" |
      sed -E 's/,? (previously )?(in|at) (file )?(FILE:0|:)//g' | sort -u >"$result.part"
    # The tool exits with 100 if it has findings. Any other combination means that it failed or its report has changed.
    if ! [[ $status == 0 && ! -s $result.part || $status == 100 && -s $result.part ]]; then
      cat "$WORK/report" "$WORK/log" >&2
      die "cargo-semver-checks failed on $new; if it does not support this rustdoc format, raise TOOL_VERSION in $0"
    fi
    mv "$result.part" "$result"
  fi
  cat "$result"
}

# Prints the name of a copy of a document whose types have no generic parameters. The lints on the signatures of methods
# skip generic types, which are most of the API.
without_generics() {
  local copy=${1%.json}.without-generics
  if [[ ! -f $copy ]]; then
    jq -c '.index |= with_entries(.value.inner |= reduce ("struct", "enum") as $kind (.;
      if .[$kind]? // false then .[$kind].generics = {params: [], where_predicates: []} else . end))' "$1" >"$copy.part"
    mv "$copy.part" "$copy"
  fi
  echo "$copy"
}

# Prints every finding against a release, in the format of the exceptions.
findings() {
  local release=$1 old new library
  comm -23 "$CACHE/$release/features" "$CACHE/current/features" | sed "s|^|$release cargo feature_missing: |"
  for old in "$CACHE/$release"/*.json; do
    library=$(basename "$old" .json)
    new=$CACHE/current/$library.json
    if [[ -f $new ]]; then
      # Only a struct's first private field breaks a caller, so all of them are one finding.
      {
        compare "$old" "$new"
        compare "$(without_generics "$old")" "$(without_generics "$new")"
      } |
        sed -E -e 's/(adds_private_field:) field ([^.]+)\..*/\1 struct \2/' -e "s|^|$release $library |"
    else
      echo "$release $library library_missing: $library"
    fi
  done
}

# Prints the public types that no release has and that cannot gain a field or variant. A type is released if any of its
# paths is. Generated protobuf types are exempt, because they grow through `Extended`.
closed_new_types() {
  local release
  for release in "${RELEASES[@]}"; do
    jq -r -f scripts/check-api-types.jq "$CACHE/$release"/*.json
  done >"$WORK/released-types"
  jq -r -f scripts/check-api-types.jq "$CACHE/current"/*.json >"$WORK/types"
  jq -r '.paths as $paths | .index[] | select(.span.filename // "" | contains("/src/generated/"))
    | $paths[.id | tostring].path // empty | join("::")' "$WORK"/build/doc/{proto,eraftpb}.json >"$WORK/generated"
  awk 'FILENAME == ARGV[1] { released[$1]; next }
       FILENAME == ARGV[2] { exempt[$1]; next }
       $1 in released { exempt[$2] }
       $3 == "closed" { closed[$2] }
       END { for (type in closed) if (!(type in exempt)) print type }' "$WORK"/{released-types,generated,types} | sort
}

# Unlike RUSTFLAGS, Clippy's arguments reach only the workspace's crates, so the dependencies of `make lint` are reused.
# Warnings are off, because code that only `compat` calls is unused here.
compile_without_compat() {
  cargo clippy --quiet --keep-going --workspace --features xtask/upkeep --all-targets -- \
    --cfg without_compat --cap-lints allow
}

require_releases
scripts/setup.sh rocksdb api
export PATH="$PATH:$HOME/.cargo/bin"
claim_target_folder
WORK=$(target_folder)/api
# The name depends on everything that determines the cached documents and results.
CACHE=$WORK/cache-$({ rustc -vV && echo "$TOOL_VERSION" && declare -f document compare && cat "$PREPARE"; } |
  git hash-object --stdin)
readonly WORK CACHE
if [[ ! -d $CACHE ]]; then rm -rf "$WORK"/cache-*; fi
mkdir -p "$CACHE"
if [[ ! -x $TOOL ]]; then install_tool; fi

for release in "${RELEASES[@]}"; do
  if [[ ! -d $CACHE/$release ]]; then document_release "$release"; fi
done
say "documenting the working tree"
document . "$CACHE/current"

say "comparing with ${RELEASES[*]}"
for release in "${RELEASES[@]}"; do findings "$release"; done | sort -u >"$WORK/findings"
sed -En -e '/^(#|$)/d' -e "/^$only/p" "$EXCEPTIONS" | sort -u >"$WORK/exceptions"
unexpected=$(comm -23 "$WORK/findings" "$WORK/exceptions")
stale=$(comm -13 "$WORK/findings" "$WORK/exceptions")
if [[ -n $unexpected ]]; then
  printf '%s\n' "These changes break code written for a release. Restore each item, or keep a deprecated alias:" \
    "$unexpected" >&2
fi
if [[ -n $stale ]]; then
  printf '%s\n' "These exceptions no longer occur. Remove them from $EXCEPTIONS:" "$stale" >&2
fi
closed_new_types >"$WORK/closed"
closed=$(<"$WORK/closed")
if [[ -n $closed ]]; then
  printf '%s\n' "These new types could not grow. Add #[non_exhaustive] or a private field, or make them pub(crate):" \
    "$closed" >&2
fi

say "compiling without the compat modules"
compile_without_compat || die "the workspace does not compile with --cfg without_compat; use the items' current paths"
[[ -z $unexpected$stale$closed ]] || die "the public API check failed"
say "the public API is compatible, apart from $(wc -l <"$WORK/exceptions") listed exceptions"
