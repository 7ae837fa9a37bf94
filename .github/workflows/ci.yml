# Runs what every change has to pass. The library that .ci/run keeps in ~/.cache/tinykv is RocksDB's C++, and changes when its version,
# the compiler or the flags do.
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
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/tinykv
            ~/.cargo/registry
          key: rocksdb-${{ runner.os }}-${{ hashFiles('Cargo.lock', 'storage/rocksdb-library/**') }}
          restore-keys: rocksdb-${{ runner.os }}-
      - run: bash .ci/run
