# The pinned versions of the linters, and how scripts/setup.sh installs them. To be sourced by that script.
# package.json and requirements.txt pin the linters that are written for Node.js and Python.
# shellcheck shell=bash

readonly SHELLCHECK_VERSION=0.11.0 ACTIONLINT_VERSION=1.7.12 KUSTOMIZE_VERSION=5.8.1 COMPOSE_VERSION=5.5.1
readonly GO_VERSION=1.27.5
LINTERS=$(linters_folder)
readonly LINTERS

# Installs a group of linters into $LINTERS/GROUP, unless an earlier run has finished doing so.
install_linters() (
  local directory=$LINTERS/$1
  mkdir -p "$LINTERS/bin"
  exec 9>"$directory.lock"
  flock 9
  if [[ -e $directory/complete ]]; then return; fi
  say "installing the $1 linters into $directory"
  rm -rf "$directory"
  "install_$1_linters" "$directory"
  mkdir -p "$directory"
  touch "$directory/complete"
)

link_linters() {
  ln -sf "$@" "$LINTERS/bin"
}

# Without a conda client, setup.sh has installed the distribution's version.
install_shell_linters() {
  if [[ -n $(conda_client) ]]; then
    create_conda_environment "$1" "shellcheck=$SHELLCHECK_VERSION"
    link_linters "$1/bin/shellcheck"
  fi
}

install_javascript_linters() {
  mkdir "$1"
  cp scripts/linters/package{,-lock}.json "$1"
  (cd "$1" && npm ci --engine-strict --ignore-scripts --include=dev --no-audit --no-fund --loglevel=error) ||
    die "npm could not install ESLint and TypeScript; they need Node.js 26 or later, from https://nodejs.org"
  link_linters "$1"/node_modules/.bin/{eslint,tsc}
}

install_python_linters() {
  if ! python3 -c 'import ensurepip' 2>/dev/null; then install_packages python3-venv; fi
  python3 -m venv "$1"
  "$1/bin/pip" install -q --disable-pip-version-check --no-compile -r scripts/linters/requirements.txt
  link_linters "$1"/bin/{ruff,mypy,kubernetes-validate}
}

# Debian 12's Go cannot switch toolchains, but it can download one, because Go publishes them as modules.
install_go_linters() {
  local toolchain
  if ! has go; then install_packages golang-go; fi
  if [[ $(go env GOVERSION) == "go$GO_VERSION" ]]; then
    link_linters "$(go env GOROOT)"/bin/{go,gofmt}
    return
  fi
  toolchain=golang.org/toolchain@v0.0.1-go$GO_VERSION.$(go env GOHOSTOS)-$(go env GOHOSTARCH)
  go mod download "$toolchain"
  cp -r --no-preserve=mode "$(go env GOMODCACHE)/$toolchain" "$1"
  # A module holds neither executable files nor nested go.mod files.
  chmod -R +x "$1/bin" "$1/pkg/tool"
  find "$1" -name _go.mod -exec sh -c 'cp "$1" "${1%/*}/go.mod"' sh {} \;
  link_linters "$1"/bin/{go,gofmt}
}

install_deployment_linters() {
  local go=$LINTERS/bin/go compose=github.com/docker/compose/v5@v$COMPOSE_VERSION
  if [[ -n $(conda_client) ]]; then
    create_conda_environment "$1" "actionlint=$ACTIONLINT_VERSION" "kustomize=$KUSTOMIZE_VERSION" \
      "docker-compose=$COMPOSE_VERSION"
  else
    install_linters go
    say "compiling them, which takes a few minutes; with micromamba or conda they would be downloaded"
    export GOBIN=$1/bin CGO_ENABLED=0
    "$go" install "github.com/rhysd/actionlint/cmd/actionlint@v$ACTIONLINT_VERSION"
    "$go" install "sigs.k8s.io/kustomize/kustomize/v5@v$KUSTOMIZE_VERSION"
    # `go install` rejects this module, whose go.mod has an exclude directive.
    "$go" mod download "$compose"
    "$go" -C "$("$go" env GOMODCACHE)/$compose" build -o "$GOBIN/docker-compose" ./cmd
  fi
  link_linters "$1"/bin/{actionlint,kustomize,docker-compose}
}
