#!/usr/bin/env bash
# The tests of Kubernetes' storage layer, on etcd and on the schedulers that scripts/test-applications.sh provides.
set -euo pipefail
cd "$(dirname "$0")/../../.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

bash scripts/setup.sh go
cd tests/applications/kubernetes-storage
go test -c -o "$DATA/storage.test"
# Kubernetes' own log also has the errors that the tests provoke.
"$DATA/storage.test" -test.timeout 20m 2>"$DATA/logs/kubernetes-storage.log"
