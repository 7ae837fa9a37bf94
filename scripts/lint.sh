#!/usr/bin/env bash
# Everything about the tree that can be checked without running it.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh

say "format"
cargo fmt --all -- --check
# Students have a tree without these.
for folder in tests/raft-peer tests/clients/rust; do
  if [[ -d $folder ]]; then cargo fmt --manifest-path "$folder/Cargo.toml" -- --check; fi
done
say "lints"
with_progress linting cargo clippy --workspace --all-targets -- -D warnings
if [[ -d tests/raft-peer ]]; then with_progress linting cargo clippy --manifest-path tests/raft-peer/Cargo.toml --all-targets -- -D warnings; fi
with_progress linting cargo clippy -p xtask --all-features --all-targets -- -D warnings
say "documentation"
RUSTDOCFLAGS='-D warnings' with_progress documenting cargo doc --workspace --no-deps
say "links of the documentation"
cargo x links
say "markers around what students write"
cargo x markers
say "generated code"
cargo x proto --check
say "packages: the consensus core can be taken without the rest of the tree"
cargo package --quiet --offline --no-verify --allow-dirty -p eraftpb -p raft-core
say "dependencies: the consensus core and the messages build without an engine and without a transport"
cargo check -p raft-core -p proto
for package in raft-core proto; do
  tree=$(cargo tree -p "$package" -e normal --prefix none)
  for unwanted in librocksdb-sys tonic tokio; do
    if grep -q "^$unwanted " <<<"$tree"; then die "$package depends on $unwanted"; fi
  done
done
say "scripts"
for script in scripts/*.sh .ci/run; do bash -n "$script"; done
if command -v shellcheck >/dev/null; then
  shellcheck -x scripts/*.sh .ci/run
else
  echo "    shellcheck is not installed: the scripts are only parsed"
fi
