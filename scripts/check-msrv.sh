#!/usr/bin/env bash
# Checks that the whole workspace compiles with the minimum Rust version that Cargo.toml declares.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

version=$(minimum_rust_version)
command -v rustup >/dev/null || die "installing Rust $version needs rustup; get it from https://rustup.rs"
rustup toolchain install "$version" --profile minimal --no-self-update
rustup run "$version" cargo check --target-dir "$(target_folder)/msrv" --workspace --all-features --all-targets
say "the workspace compiles with Rust $version"
