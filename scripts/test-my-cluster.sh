#!/usr/bin/env bash
# The official Go and Python clients against a new cluster of `make my-cluster`. Its data and logs stay until the next run.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

readonly BUILT=$PWD/target/test-my-cluster
readonly DATA=$BUILT/cluster

for language in go python3.11; do
  command -v "$language" >/dev/null || die "$language is not installed, and an official client needs it"
done
say "building the clients"
go -C tests/clients/go build -o "$BUILT/client-go" ./mycluster
[[ -x $BUILT/python/bin/pip ]] || python3.11 -m venv "$BUILT/python"
"$BUILT/python/bin/pip" install -q --disable-pip-version-check --require-hashes -r tests/clients/python/requirements.txt

trap 'make -s my-stop DATA="$DATA"' EXIT
make -s my-clean DATA="$DATA"
make -s my-cluster DATA="$DATA" PORT=0
address=$(printf 'split m\nregions\n' | make -s my-shell DATA="$DATA" | awk '$1 == "gateway" { print $3 }')

say "the Go client, which logs to $BUILT/go.log"
"$BUILT/client-go" "$address" "$DATA" >"$BUILT/go.log"
say "the Python client"
"$BUILT/python/bin/python" -B tests/clients/python/my_cluster.py "$address" "$DATA"
