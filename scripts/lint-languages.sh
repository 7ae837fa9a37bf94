#!/usr/bin/env bash
# The part of `make lint` for everything but Rust. Installs a language's linters only if it has a file to check.
#
#   scripts/lint-languages.sh [shell | javascript | go | python | deployment ...]
#
# Every file is checked unless scripts/linters/exempt.txt lists it. Linters cover tests too; type checkers do not.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

LINTERS=$(linters_folder)
readonly LINTERS SETTINGS=scripts/linters
export PATH="$LINTERS/bin:$PATH"

# Prints the files whose paths match an extended regular expression, except the exempt ones. A handout has no git.
files_matching() {
  find . \( -name target -o -name node_modules -o -name .git -o -name .venv -o -path ./.cluster -o -path ./out \
    -o -path ./.upgrade -o -path ./lab/kept \) -prune -o -type f -printf '%P\n' |
    awk -v pattern="$1" 'NR == FNR { exempt[$0]; next } $0 ~ pattern && !($0 in exempt)' "$SETTINGS/exempt.txt" - | sort
}

# Prints those of the files that are neither tests nor a tool's settings. The crates in tests/ have sources too.
sources_among() {
  printf '%s\n' "$@" | awk '{ path = $0; sub(/.*\/src\//, "", path) } path !~ /(^|\/)tests?\/|[.]config[.]/'
}

# Prints the directories of the files on standard input.
directories() {
  xargs -r -d '\n' dirname | sort -u
}

# Runs a tool that must read exempt files along with the others, and ignores its findings in those.
#
#   ignoring_exempt PREFIX COMMAND ...     PREFIX makes the tool's paths relative to the root
ignoring_exempt() {
  local output
  if output=$("${@:2}" 2>&1); then return; fi
  awk -F '[:(]' -v prefix="$1" '
    NR == FNR { exempt[$0]; next }
    /^(#|go: downloading) / { next }
    !/^[ \t]/ { sub(/^\.\//, ""); is_exempt = (prefix $1) in exempt }
    is_exempt { ignored++; next }
    { print; reported++ }
    END { exit reported || !ignored }' "$SETTINGS/exempt.txt" - <<<"$output"
}

lint_shell() {
  shellcheck -x "$@"
}

lint_javascript() {
  local directory scripts
  NODE_PATH=$LINTERS/javascript/node_modules eslint --config "$SETTINGS/eslint.config.cjs" --max-warnings 0 "$@"
  # The scripts of a page share one scope.
  sources_among "$@" | directories | while read -r directory; do
    mapfile -t scripts < <(find "$directory" -maxdepth 1 -regex '.*\.[cm]?js' ! -name '*.config.*')
    ignoring_exempt '' tsc --allowJs --checkJs --strict false --noEmit --skipLibCheck --target es2023 --pretty false \
      "${scripts[@]}"
  done
}

lint_go() {
  local unformatted directory tags
  unformatted=$(gofmt -l "$@")
  [[ -z $unformatted ]] || die "run gofmt -w on: $unformatted"
  printf '%s\n' "$@" | directories | while read -r directory; do
    tags=
    if [[ -f $directory/build-tags.txt ]]; then tags=$(paste -sd , "$directory/build-tags.txt"); fi
    ignoring_exempt "$directory/" go -C "$directory" vet -tags "$tags" .
    # The second build of scripts/test-clients.sh.
    if [[ -f $directory/older.mod ]]; then
      ignoring_exempt "$directory/" go -C "$directory" vet -modfile=older.mod -tags older .
    fi
  done
}

lint_python() {
  local lab=lab/design/languages/python mypy=(mypy --strict --follow-imports silent --cache-dir target/mypy)
  ruff check --quiet --no-cache --config "$SETTINGS/ruff.toml" "$@"
  # One at a time, because scripts in different directories may have the same name.
  sources_among "$@" | sed "\\|^$lab/|d" | xargs -r -d '\n' -n 1 "${mypy[@]}"
  if [[ -d $lab ]]; then
    # The starters' packages have the same names as the reference solutions'.
    "${mypy[@]}" --exclude "$lab/(starter|tests)/" "$lab"
    "${mypy[@]}" "$lab/tinykv" "$lab/starter"
  fi
}

lint_deployment() {
  local file
  scripts/setup.sh lint-shell lint-python # actionlint calls ShellCheck, and kubernetes-validate is a Python package
  for file in "$@"; do
    case $file in
      .github/*) actionlint "$file" ;;
      */compose.yaml) docker-compose --file "$file" config --quiet ;;
      */kustomization.yaml)
        mkdir -p target
        kustomize build "${file%/*}" >target/kubernetes.yaml
        kubernetes-validate --strict --quiet --kubernetes-version 1.37 target/kubernetes.yaml
        ;;
    esac
  done
}

if (($# == 0)); then set -- shell javascript go python deployment; fi
for language in "$@"; do
  case $language in
    shell) pattern='[.]sh$|^[.]ci/run$|/run_autograder$|^deploy/debian/(pre|post)(inst|rm)$' ;;
    javascript) pattern='[.][cm]?js$' ;;
    go) pattern='[.]go$' ;;
    python) pattern='[.]py$' ;;
    deployment) pattern='^deploy/.*/(compose|kustomization)[.]yaml$|^[.]github/workflows/.*[.]ya?ml$' ;;
    *) die "unknown language '$language'; valid languages: shell javascript go python deployment" ;;
  esac
  found=$(files_matching "$pattern")
  # A handout has a generated workflow but no deploy/, and should not need these linters.
  if [[ -z $found || $language == deployment && ! -d deploy ]]; then
    say "$language: no files to check"
    continue
  fi
  mapfile -t files <<<"$found"
  say "$language files: ${#files[@]}"
  scripts/setup.sh "lint-$language"
  "lint_$language" "${files[@]}"
done
