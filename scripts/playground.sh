#!/usr/bin/env bash
# The playground: the simulator as WebAssembly, in one page that needs no server.
#
#   scripts/playground.sh build   writes target/playground-page/index.html, which any static host can serve
#   scripts/playground.sh serve   the same, and serves it on this machine (PORT=8000)
#   scripts/playground.sh test    the same, and clicks through it in headless Chromium
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

readonly TARGET=wasm32-unknown-unknown
readonly SHARED=tests/sim-kit/src/page OWN=lab/playground/page

build() {
  if command -v rustup >/dev/null && ! rustup target list --installed | grep -qx "$TARGET"; then
    say "installing the Rust target $TARGET with rustup"
    rustup target add "$TARGET"
  fi
  cargo build -p playground --lib --target "$TARGET" --profile playground
  folder=$(target_folder)/playground-page
  mkdir -p "$folder"
  {
    cat "$OWN/begin.html"
    echo '<style>'
    cat "$SHARED/base.css" "$OWN/style.css"
    echo '</style><script type=text/plain id=module>'
    base64 <"$(target_folder)/$TARGET/playground/playground.wasm" | tr -d '\n'
    echo '</script><script type=module>'
    cat "$SHARED/common.js" "$SHARED/words.js" "$OWN"/{scenarios,cluster,map,logs}.js
    # Handouts have these from project 2B on.
    if [[ -e $OWN/scenarios_cluster.js ]]; then cat "$OWN/scenarios_cluster.js"; fi
    cat "$OWN/main.js"
    echo '</script>'
  } >"$folder/index.html"
}

serve() {
  local port=${PORT:-8000}
  say "the playground is a single file that you can open in a browser: $folder/index.html"
  say "if the page freezes, your code has an endless loop; the project's tests will name it"
  if ! command -v python3 >/dev/null; then return; fi
  say "serving it at http://127.0.0.1:$port/; press Ctrl-C to stop"
  python3 -m http.server --bind 127.0.0.1 --directory "$folder" "$port" 2>/dev/null || die "cannot listen on port $port, which may be in use; choose another port: make playground PORT=8001"
}

# The page with a script behind it that clicks, and writes down what it has found.
try() {
  local clicks=$folder/clicks.html page log
  {
    sed '$d' "$folder/index.html"
    cat lab/playground/tests/clicks.js
    echo '</script>'
  } >"$clicks"
  page=$(timeout 600 bash scripts/browse.sh "file://$clicks") || die "Chromium failed, or the clicks did not end"
  log=$(sed -n '/<pre id="clicks">/,/<\/pre>/{s/<[^>]*>//g;p}' <<<"$page")
  echo "${log:-the page failed before the first click; open $clicks, and read the console}"
  grep -qx 'All clicks did what they should' <<<"$log" || die "the playground's browser test failed"
}

case "${1:-}" in
  build) build ;;
  serve) build && serve ;;
  test) build && try ;;
  *) die "usage: scripts/playground.sh build|serve|test" ;;
esac
