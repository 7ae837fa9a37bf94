#!/usr/bin/env bash
# Checks that scripts/lint-languages.sh rejects a bad new file with each linter, and accepts good and exempt ones.
# It works in a small tree without git, like a handout.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
cp -r --parents Cargo.toml scripts/{lib.sh,setup.sh,lint-languages.sh,linters} "$tree"
cd "$tree"
passed=0

write() {
  mkdir -p "$(dirname "$1")"
  printf '%b\n' "$2" >"$1"
}

#   check LANGUAGE FILE TEXT [FINDING]     without a finding, the file must pass
check() {
  local output
  write "$2" "$3"
  if output=$(scripts/lint-languages.sh "$1" 2>&1); then
    (($# == 3)) || die "$2 passed, but should fail with '$4': $output"
  else
    [[ $# == 4 && $output == *"$4"* ]] || die "$2 failed for an unexpected reason: $output"
  fi
  rm "$2"
  passed=$((passed + 1))
}

write app/old.js 'const shared = 1; shared.missing(unknown);'
write app/old.py 'import os\nSHARED: int = ""'
write app/old.go 'package app\nfunc old(a int) { a = a }'
write app/go.mod 'module app\n\ngo 1.27'
printf '%s\n' app/old.{js,py,go} >>scripts/linters/exempt.txt

check shell app/new.sh '#!/bin/sh\ncd app' SC2164
check shell .upgrade/given/new.sh '#!/bin/sh\ncd app'
check shell lab/kept/1/new.sh '#!/bin/sh\ncd app'

check javascript app/new.js '/* global shared */\nshared.toFixed();'
check javascript app/new.js '/* global shared */\nshared.missing();' TS2339
check javascript tests/kit/src/new.js 'Math.missing();' TS2339
check javascript app/tests/new.js 'Math.missing();'
check javascript app/tests/new.js 'unknown();' no-undef

check go app/new.go 'package app\n\nfunc added() { old(1) }'
check go app/new.go 'package  app' gofmt
check go app/new_test.go 'package app\n\nfunc added(a int) { a = a }' self-assignment
check go app/new.go 'package app\n\nfunc added() { unknown() }' undefined

check python app/new.py 'from old import SHARED\n\nprint(SHARED + 1)'
check python app/new.py 'count: int = ""' '[assignment]'
check python app/tests/new.py 'count: int = ""'
check python app/tests/new.py 'import os' F401

write deploy/new/service.yaml 'apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {misspelt: 1}'
check deployment deploy/new/kustomization.yaml 'resources: [service.yaml]' misspelt
check deployment deploy/new/kustomization.yaml 'resources: [absent.yaml]' absent.yaml
check deployment deploy/new/compose.yaml 'services: {a: {image: a, depends_on: [absent]}}' absent
check deployment .github/workflows/new.yml 'on: push\njobs: {a: {steps: [{run: make}]}}' runs-on

echo "$passed passed, 0 failed"
