#!/usr/bin/env bash
# Builds and runs the test of JuiceFS's metadata engine, for scripts/test-applications.sh.
#
# build-tags.txt leaves out JuiceFS's other databases and its object stores. `go mod tidy` ignores tags and would add
# their modules, so update go.mod with `go get`, and then run the build below with -mod=mod.
set -euo pipefail
cd "$(dirname "$0")/../../.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

readonly SOURCE=tests/applications/juicefs

bash scripts/setup.sh go
go -C "$SOURCE" build -tags "$(paste -sd , "$SOURCE/build-tags.txt")" -o "$DATA/juicefs-test" .
"$DATA/juicefs-test" >"$DATA/logs/juicefs.log"
