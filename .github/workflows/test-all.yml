# Runs `make test-all` every night, one job for each part of tests/tiers.toml.
name: All tests

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        shell: bash
        run: |
          names=$(make --silent test-all LIST=1 | jq --raw-input --null-input --compact-output '[inputs | split(" ")[0]]')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  part:
    needs: parts
    # The programs of the deployment tests must run with Debian 12's C library.
    runs-on: ${{ matrix.part == 'deployments' && 'ubuntu-22.04' || 'ubuntu-24.04' }}
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The API check compiles the released commits.
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        if: matrix.part == 'clients'
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/cache/restore@v4
        if: matrix.part != 'deployments'
        with:
          path: |
            ~/.cache/tinykv
            ~/.cargo/registry
          key: rocksdb-${{ runner.os }}-newest # No cache has this key, so the next line selects the newest of ci.yml.
          restore-keys: rocksdb-${{ runner.os }}-
      # Ubuntu keeps users from making the namespaces in which submissions are graded.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
        if: matrix.part != 'deployments'
      # Each night searches other seeds, also on an unchanged commit.
      - run: make test-all PARTS=${{ matrix.part }} SEED=$((GITHUB_RUN_NUMBER * 100000))
        if: matrix.part != 'deployments'
      - run: sudo --preserve-env env "HOME=$HOME" "PATH=$PATH" make test-all PARTS=deployments
        if: matrix.part == 'deployments'
