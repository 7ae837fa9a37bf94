#!/usr/bin/env bash
# Everything about the tree that can be checked without running it.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh

#   must_not_depend PACKAGE DEPENDENCY ...
must_not_depend() {
  local tree unwanted
  tree=$(cargo tree -p "$1" -e normal --prefix none)
  for unwanted in "${@:2}"; do
    if grep -q "^$unwanted " <<<"$tree"; then die "$1 must not depend on $unwanted; to see the dependency path, run: cargo tree -p $1 -e normal -i $unwanted"; fi
  done
}

claim_target_folder

say "formatting"
cargo fmt --all -- --check
# Students have a tree without these.
for folder in lab/design/{mixed,tester} tests/raft-peer tests/clients/rust; do
  if [[ -d $folder ]]; then cargo fmt --manifest-path "$folder/Cargo.toml" -- --check; fi
done
say "lints"
with_progress linting cargo clippy --workspace --features xtask/upkeep --all-targets -- -D warnings
# With its target directory and settings, these workspaces share their dependencies with the main one.
for folder in lab/design/{mixed,tester} tests/raft-peer; do
  if [[ -d $folder ]]; then
    with_progress linting cargo clippy --manifest-path "$folder/Cargo.toml" --all-targets \
      --target-dir "$(target_folder)" --config=profile.dev.{debug=false,debug-assertions=false} -- -D warnings
  fi
done
say "documentation"
# In the environment that `cargo clippy` sets, the documentation reuses its metadata, and checks no crate a second time.
RUSTC_WORKSPACE_WRAPPER=$(rustc --print sysroot)/bin/clippy-driver CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__ \
  RUSTDOCFLAGS='-D warnings' with_progress documenting cargo doc --workspace --features xtask/upkeep --no-deps
say "links in the documentation"
cargo x links
say "line and page lengths of the documentation"
cargo x prose
say "generated pages of the documentation"
cargo x pages --check
say "exercise markers"
cargo x markers
say "generated code"
cargo x proto --check
say "standalone packaging of raft-core, client and their dependencies"
libraries=(eraftpb raft-core kv-types proto tinykv-listener listener tinykv-security security client-core client)
cargo package --quiet --offline --no-verify --allow-dirty "${libraries[@]/#/--package=}"
for library in "${libraries[@]}"; do
  name=$library-$(package_version)
  tar -xOf "$(target_folder)/package/$name.crate" "$name/LICENSE" | cmp -s - LICENSE || die "the package $name lacks the licence"
done
say "dependencies"
cargo check --quiet -p raft-core -p proto
must_not_depend raft-core librocksdb-sys tonic tokio
must_not_depend proto librocksdb-sys tonic tokio
for package in client client-core tinykv; do must_not_depend "$package" storage; done
must_not_depend server scheduler
if grep -rnE '\bctl::' server/src --exclude=ctl.rs --exclude-dir=ctl --exclude-dir=compat; then
  die "the store must not call the admin tool, as it does above; use the crate client"
fi
must_not_depend client clap rcgen tinykv-listener
features=$(cargo tree -p client -e normal --prefix none --format '{p} ,{f},')
for wanted in 'proto .*,grpc-server,' 'tonic .*,default,'; do
  grep -q "^$wanted" <<<"$features" || die "released gRPC servers need client to enable this by default: $wanted"
done
features=$(cargo tree -p client --no-default-features -e normal --prefix none --format '{p} ,{f},')
if grep -E '^axum |,(server|router|grpc|grpc-server),' <<<"$features"; then
  die "without its default features, client must not enable the server code listed above"
fi
# Every other build unifies the client's features with the servers'.
cargo check --quiet -p client --no-default-features
cargo clippy --quiet --bin tinykv --no-default-features --features xtask/default -- -D warnings
python3 scripts/check-one-build.py
features=$(cargo tree "${PROGRAM_PACKAGES[@]}" -e normal --prefix none --format '{p} ,{f},')
if grep -E ',(test|test-util),' <<<"$features"; then die "the programs must not be built with the test features listed above"; fi
# `cargo install` alone resolves without dev-dependencies, and then fails on a feature that names one.
cargo metadata --no-deps --format-version 1 | python3 -c '
import json, sys
for package in json.load(sys.stdin)["packages"]:
    resolved = {it["rename"] or it["name"] for it in package["dependencies"] if it["kind"] != "dev"}
    for feature in sum(package["features"].values(), []):
        if "/" in feature and feature.split("/")[0].rstrip("?") not in resolved:
            sys.exit(package["name"] + ": " + feature)
' || die "the feature above names a dev-dependency, which breaks cargo install; enable it under [dev-dependencies]"
scripts/lint-languages.sh
