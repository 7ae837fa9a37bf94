#!/bin/sh
# Starts the handout's tester if it runs on this machine, and otherwise an installed one.
set -eu

carried=$(dirname "$0")/tinykv-tester-$(uname -sm | tr '[:upper:] ' '[:lower:]-')
problem="the handout has no $carried"
if [ -f "$carried" ]; then
  # A zip file can lose the permission.
  [ -x "$carried" ] || chmod +x "$carried"
  if output=$("$carried" --version 2>&1); then exec "$carried" "$@"; fi
  problem="$carried does not run here ($output)"
fi
if command -v tinykv-tester >/dev/null; then exec tinykv-tester "$@"; fi

cat >&2 <<TEXT
error: $problem, and tinykv-tester is not on your PATH.
  Linux, also on Arm: install the tinykv package for your processor, or ask your instructor for a tester.
  macOS: ask your instructor for a tester, or work in a Linux container.
  Windows: work in WSL 2.
"Setting up" in README.md has the steps.
TEXT
exit 1
