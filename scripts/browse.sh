#!/usr/bin/env bash
# Prints a page as a browser has it after a while, for tests. Without Chromium it exits with 69, and the callers skip the page;
# with TINYKV_NEED_BROWSER set, as in `make test-all`, it fails instead.
#
#   scripts/browse.sh URL [MILLISECONDS]
set -euo pipefail
browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome) || {
  echo "cannot test the page: Chromium is not installed (apt-get install chromium)" >&2
  if [[ -v TINYKV_NEED_BROWSER ]]; then exit 1; fi
  exit 69
}
profile=$(mktemp -d)
trap 'rm -rf "$profile"' EXIT
options=(--headless=new --disable-gpu "--window-size=1600,900" "--virtual-time-budget=${2:-5000}" "--user-data-dir=$profile")
# With its sandbox it does not run as root.
if ((EUID == 0)); then options+=(--no-sandbox); fi
"$browser" "${options[@]}" --dump-dom "$1" 2>/dev/null
