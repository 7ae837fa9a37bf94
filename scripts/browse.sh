#!/usr/bin/env bash
# Prints a page as Chromium has rendered it, for tests. Without Chromium it exits with 69.
# The output omits the page's scripts: they contain text that the page may never show, which a test must not find.
#
#   scripts/browse.sh URL [MILLISECONDS]
#   scripts/browse.sh --pipe    speaks the DevTools protocol on standard input and output, until the input ends
set -euo pipefail

without_scripts() {
  awk '{
    rest = $0
    while (at = index(rest, tag = in_script ? "</script>" : "<script")) {
      if (!in_script) printf "%s", substr(rest, 1, at - 1)
      rest = substr(rest, at + length(tag))
      in_script = !in_script
    }
    if (!in_script) print rest
  }'
}

browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome) || {
  echo "cannot test the page: Chromium is not installed; run make setup-browser" >&2
  exit 69
}
profile=$(mktemp -d)
trap 'rm -rf "$profile"' EXIT
options=(--headless=new --disable-gpu "--window-size=1600,900" "--user-data-dir=$profile")
# The pages under test are local, and the browser has no business elsewhere.
options+=(--no-first-run --disable-background-networking --disable-component-update --no-proxy-server
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost")
# With its sandbox it does not run as root.
if ((EUID == 0)); then options+=(--no-sandbox); fi
if [[ $1 == --pipe ]]; then
  "$browser" "${options[@]}" --remote-debugging-pipe about:blank 3<&0 4>&1 </dev/null >/dev/null 2>&1
else
  "$browser" "${options[@]}" "--virtual-time-budget=${2:-5000}" --dump-dom "$1" 2>/dev/null | without_scripts
fi
