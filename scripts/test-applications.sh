#!/usr/bin/env bash
# Runs third-party applications, each on a new cluster, which is removed afterwards unless the test fails.
#
#   scripts/test-applications.sh [NAME ...]     by default, every directory of tests/applications
#
# tests/applications/NAME/run.sh installs its application and tests it. Its environment has:
#   SCHEDULERS_AT   the addresses of three schedulers, separated by commas
#   CLUSTER         scripts/cluster.sh, which kills and restarts members
#   STORE_PORT      the port of the first of three stores
#   DATA            the cluster's directory; logs go into DATA/logs
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

# The applications keep their default timeouts.
export OPTIMIZE=${OPTIMIZE:-1}
export PATH="$HOME/.cargo/bin:$PATH"
export CLUSTER=$PWD/scripts/cluster.sh STORES=3 SCHEDULERS=3 TLS=0
readonly RUNS=$PWD/target/test-applications

mapfile -t known < <(basename -a tests/applications/*/)
if (($# == 0)); then set -- "${known[@]}"; fi
for name in "$@"; do
  [[ -f tests/applications/$name/run.sh ]] || die "unknown application '$name'; valid applications: ${known[*]}"
done

bash scripts/setup.sh cluster
bash scripts/build.sh
mkdir -p "$RUNS"
failed=()
for name in "$@"; do
  STORE_PORT=$(free_ports)
  PD_PORT=$((STORE_PORT + 30))
  SCHEDULERS_AT=127.0.0.1:$PD_PORT,127.0.0.1:$((PD_PORT + 1)),127.0.0.1:$((PD_PORT + 2))
  DATA=$(mktemp -d "$RUNS/$name.XXXXXX")
  export STORE_PORT PD_PORT SCHEDULERS_AT DATA
  say "testing $name"
  trap '"$CLUSTER" stop' EXIT
  "$CLUSTER" start >"$DATA/start.log" || die "the cluster failed to start; see $DATA/start.log"
  status=0
  bash "tests/applications/$name/run.sh" || status=$?
  # A test that fails may leave a kill or a restart running.
  flock --timeout 70 "$DATA/lock" true
  "$CLUSTER" stop >/dev/null
  trap - EXIT
  if ((status == 0)); then
    say "$name passed"
    rm -rf "$DATA"
  else
    say "$name FAILED; its data and logs are kept in $DATA"
    failed+=("$name")
  fi
done
((${#failed[@]} == 0)) || die "failed: ${failed[*]}"
