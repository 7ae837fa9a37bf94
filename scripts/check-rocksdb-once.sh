#!/usr/bin/env bash
# Checks that the manual's `cargo install --git`, which does not read .cargo/config.toml, uses the cached RocksDB library.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH"
manifest=$PWD/Cargo.toml
target=$(target_folder)/unconfigured
unset ROCKSDB_COMPILE
ROCKSDB_LIB_DIR=$(grep -oP '^ROCKSDB_LIB_DIR=\K\S+' docs/start/install.md)
export ROCKSDB_LIB_DIR
# cargo looks for its configuration from the working directory upwards.
cd /
messages=$(cargo check --quiet --locked --message-format json-render-diagnostics --manifest-path "$manifest" \
  --target-dir "$target" --release -p rocksdb-library)
if grep -q '"static=rocksdb"' <<<"$messages"; then die "librocksdb-sys compiled RocksDB itself; see storage/rocksdb-library/build.rs"; fi
grep -q '"native=[^"]*/tinykv/rocksdb-' <<<"$messages" || die "rocksdb-library did not provide the cached library"
say "a build without .cargo/config.toml uses the cached RocksDB library"
