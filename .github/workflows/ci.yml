# Runs what every change has to pass. ~/.cache/tinykv has the compiled dependencies, RocksDB and the linters.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90 # Only a run that passes fills the cache, so a run without it must have time to finish.
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # A cache is saved only under a new key, so the key names all that its contents depend on.
      - run: mkdir target && rustc -vV >target/compiler
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/tinykv
            ~/.cargo/registry
          key: >-
            rocksdb-${{ runner.os }}-${{ hashFiles('target/compiler') }}-${{ hashFiles('**/Cargo.lock', '**/Cargo.toml',
            '.cargo/config.toml', 'scripts/linters/*', 'storage/rocksdb-library/**') }}
          restore-keys: rocksdb-${{ runner.os }}-${{ hashFiles('target/compiler') }}-
      - run: bash .ci/run
        env:
          CARGO_INCREMENTAL: "0" # The compiler's incremental state could fill a hosted runner's disk.
