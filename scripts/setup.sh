#!/usr/bin/env bash
# Installs what a task needs on a Debian or Ubuntu machine, and says what it installs. Does nothing when all is there.
#
#   scripts/setup.sh [FOR ...]
#
# Rust and a linker are always needed. Rust is installed for the user, so only a missing package requires root.
# FOR says what else:
#   git         git, which writes and upgrades handouts
#   rocksdb     a C++ compiler and libclang, which clang brings both: all that stores data on disk
#   cluster     the same, and curl and flock, which scripts/cluster.sh uses
#   raft-peer   protoc: the comparison with the `raft` crate, which generates its messages when it is built
#   etcd-client protoc, and the messages that come with it: etcd's Rust client, which does the same
#   etcd        etcd's server: the benchmark
#   chart       gnuplot and jq, which draw the benchmarks' chart
#   book        mdbook, which makes a book of docs/
#   fixtures    xz, which unpacks the data directories of earlier releases
#   browser     Chromium, for the tests of web pages
#   monitoring  Prometheus and promtool, for the tests of the alert rules
#   s3          rclone 1.65 or later, whose S3 server the backup tests use
#   released    Python, ip and jq, which run the commands of the released manuals
#   api         jq, which prepares the input of the API check
#   notices     jq, which lists the licences of the dependencies
#   dist        dpkg-dev, which finds the dependencies of the Debian package
#   dist-test   lintian, systemd-analyze, zsh and Python, which check the packages
#   deployments for root: debootstrap, and with it and conda the engines that deploy/test/install.sh lists
#   kube-apiserver  Kubernetes' API server from conda-forge, and openssl for its key
#   chaos       for root: mkfs.ext4 and mount, which give each process a disk of its own
#   grading     bwrap, in which the code of students runs, and bzip2 and xz for their uploads
#   python      Python, for solutions in Python, the tests that run them, and the scripts
#   go          Go, for solutions in Go and the Go clients
#   java        checks for a JDK and Maven, for the Java client
#   venv        virtual environments of Python 3.11, the only version for which the Python client has a wheel
#   lint-GROUP  the linters for shell, javascript, go, python or deployment: see scripts/linters/install.sh
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH"
RUST_NEEDED=$(minimum_rust_version)
readonly RUST_NEEDED PYTHON_NEEDED=3.15 GO_NEEDED=1.27 JAVA_NEEDED=25 MAVEN_NEEDED=3.10

has() {
  command -v "$1" >/dev/null
}

#   is_at_least MINIMUM VERSION
is_at_least() {
  [[ -n $2 ]] && printf '%s\n' "$1" "$2" | sort -V -C
}

is_root() {
  [[ $(id -u) == 0 ]]
}

as_root() {
  if is_root; then "$@"; else sudo "$@"; fi
}

# True for root, and for a user whom sudo permits to run `env`, as install_packages does. May ask for a password.
can_become_root() {
  is_root || { has sudo && sudo env true; }
}

# True if a file matches one of the patterns.
any_file() {
  local pattern
  for pattern in "$@"; do
    if compgen -G "$pattern" >/dev/null; then return 0; fi
  done
  return 1
}

# RocksDB's bindings are generated with libclang, which also needs the headers that belong to it.
has_libclang() {
  any_file "${LIBCLANG_PATH:-/nowhere}/libclang*.so*" /usr/lib/llvm-*/lib/libclang*.so* '/usr/lib/*/libclang*.so*' \
    '/usr/lib64/libclang*.so*' '/usr/local/lib/libclang*.so*' || return 1
  any_file '/usr/lib/llvm-*/lib/clang/*/include/stddef.h' '/usr/lib/clang/*/include/stddef.h' \
    '/usr/local/lib/clang/*/include/stddef.h' "${LIBCLANG_PATH:-/nowhere}/clang/*/include/stddef.h"
}

# True if cargo runs and is as new as Cargo.toml asks for.
has_rust() {
  local version
  has cargo || return 1
  version=$(cargo --version 2>/dev/null | cut -d' ' -f2) || return 1
  is_at_least "$RUST_NEEDED" "$version"
}

# Ends the script if there is a cargo that does not run as one. Only its owner knows why: whoever put it there may have meant it, so
# no toolchain is installed or updated around it. The one failure that installing repairs is a rustup without any toolchain.
check_cargo_runs() {
  local said
  has cargo || return 0
  said=$(cargo --version 2>&1) || said="(failed) $said"
  if [[ $said =~ ^cargo\ [0-9] ]]; then return 0; fi
  if has rustup && [[ $(rustup toolchain list 2>&1) == *"no installed toolchains"* ]]; then return 0; fi
  die "cargo is installed, but 'cargo --version' does not print a version; repair or remove it. Rust was not installed or changed. Its output: $said"
}

# True if bubblewrap can be installed and used. Otherwise the grader has its restricted sandbox.
wants_bubblewrap() {
  [[ ${TINYKV_SANDBOX:-} != restricted ]] && has apt-get && unshare --user true 2>/dev/null && can_become_root
}

# Prints the missing Debian packages that are useful, but that the graded tests may not need: cargo can have its crates
# already, or find certificates elsewhere.
optional_packages() {
  if ! has git; then echo git; fi
  if ! any_file /etc/ssl/certs/ca-certificates.crt /etc/ssl/cert.pem /etc/pki/tls/certs/ca-bundle.crt; then
    echo ca-certificates
  fi
}

# Prints the Debian packages that are missing for these tasks.
missing_packages() {
  local task
  if ! has cc; then echo gcc libc6-dev; fi
  if ! has_rust && ! has rustup && ! has curl && ! has wget; then echo curl; fi
  for task in "$@"; do
    case $task in
      rocksdb | cluster)
        if ! has c++; then echo g++; fi
        if ! has_libclang; then echo clang; fi
        if [[ $task == cluster ]] && ! has curl; then echo curl; fi
        if [[ $task == cluster ]] && ! has flock; then echo util-linux; fi
        ;;
      git) if ! has git; then echo git; fi ;;
      raft-peer) if ! has protoc; then echo protobuf-compiler; fi ;;
      etcd-client)
        if ! has protoc; then echo protobuf-compiler; fi
        if ! any_file /usr/include/google/protobuf/descriptor.proto /usr/local/include/google/protobuf/descriptor.proto; then
          echo libprotobuf-dev
        fi
        ;;
      fixtures) if ! has xz; then echo xz-utils; fi ;;
      browser) if ! has chromium && ! has chromium-browser && ! has google-chrome; then echo chromium; fi ;;
      monitoring) if ! has prometheus || ! has promtool; then echo prometheus; fi ;;
      released)
        if ! has ip; then echo iproute2; fi
        if ! has jq; then echo jq; fi
        ;;
      api | notices) if ! has jq; then echo jq; fi ;;
      chart)
        if ! has gnuplot; then echo gnuplot-nox; fi
        if ! has jq; then echo jq; fi
        ;;
      venv) if has python3.11 && ! python3.11 -c 'import ensurepip' 2>/dev/null; then echo python3.11-venv; fi ;;
      dist) if ! has dpkg-shlibdeps; then echo dpkg-dev; fi ;;
      dist-test)
        if ! has lintian; then echo lintian; fi
        if ! has systemd-analyze; then echo systemd; fi
        if [[ ! -x /bin/kill ]]; then echo procps; fi # for the units' ExecReload
        if ! has zsh; then echo zsh; fi
        ;;
      deployments)
        is_root || die "the deployment tests create namespaces and cgroups, which requires root; run them as root"
        [[ -n $(conda_client) || -e $(engines_folder)/complete ]] ||
          die "the deployment tests take Kubernetes from conda-forge; install micromamba: https://mamba.readthedocs.io"
        if ! has debootstrap; then echo debootstrap; fi
        if [[ ! -e /usr/share/keyrings/debian-archive-keyring.gpg ]]; then echo debian-archive-keyring; fi
        if ! has dpkg-scanpackages; then echo dpkg-dev; fi
        if ! has mount; then echo mount; fi
        ;;
      kube-apiserver)
        [[ -n $(conda_client) || -x $(kube_apiserver) ]] ||
          die "kube-apiserver comes from conda-forge; install micromamba: https://mamba.readthedocs.io"
        if ! has openssl; then echo openssl; fi
        ;;
      chaos)
        if ((EUID == 0)) && ! has mkfs.ext4; then echo e2fsprogs; fi
        if ((EUID == 0)) && ! has mount; then echo mount; fi
        ;;
      grading)
        if ! has git; then echo git; fi
        if ! has bwrap && wants_bubblewrap; then echo bubblewrap; fi
        if ! has bzip2; then echo bzip2; fi
        if ! has xz; then echo xz-utils; fi
        ;;
      lint-shell | lint-javascript | lint-go | lint-python | lint-deployment)
        if ! has flock; then echo util-linux; fi
        if [[ $task == lint-shell && -z $(conda_client) ]] && ! has shellcheck; then echo shellcheck; fi
        ;;
      book | go | java | python | s3) ;; # the distributions' packages are too old; see the end of this file
      etcd) if ! has etcd; then echo etcd-server; fi ;;
      *) die "unknown setup task '$task'; valid tasks: git rocksdb cluster raft-peer etcd-client etcd chart book fixtures browser monitoring s3 released api notices dist dist-test deployments kube-apiserver chaos grading go python java venv lint-{shell,javascript,go,python,deployment}" ;;
    esac
  done | sort -u
}

apt_install() {
  as_root env DEBIAN_FRONTEND=noninteractive apt-get update -q &&
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@"
}

install_packages() {
  has apt-get || die "apt-get is not available; install the equivalents of these Debian packages manually: $*"
  say "installing with apt-get: $*"
  can_become_root ||
    die "installing packages requires root, and you cannot use sudo; ask an administrator to run: apt-get install $*"
  apt_install "$@" || die "apt-get failed; correct the error above, or install these packages manually: $*"
}

# True if the distribution offers rustup as a package (Debian 13, Ubuntu 24.04 and later).
offers_rustup() {
  has apt-cache && [[ $(apt-cache policy rustup | sed -n 's/^ *Candidate: //p') == [0-9]* ]]
}

download() {
  if has curl; then curl --proto '=https' --tlsv1.2 -sSf "$1"; else wget --https-only -nv -O - "$1"; fi
}

install_rust() {
  local remedy="curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y"
  if has cargo && ! has rustup; then say "$(cargo --version) is too old: Rust $RUST_NEEDED or newer is required"; fi
  if ! has rustup && is_root && offers_rustup; then install_packages rustup; fi
  if has rustup; then
    say "installing the stable Rust toolchain with rustup"
    rustup toolchain install stable --profile default
    rustup default stable
  else
    say "installing the stable Rust toolchain into $HOME/.cargo with the installer from https://rustup.rs"
    download https://sh.rustup.rs | sh -s -- -y --no-modify-path --profile default ||
      die "the Rust installer failed; install Rust $RUST_NEEDED or newer yourself, for example: $remedy"
  fi
  hash -r
  has_rust || die "Rust $RUST_NEEDED or newer is still not found; install it yourself, for example: $remedy"
}

# Prints the name of an installed conda client, if there is one.
conda_client() {
  local client
  for client in micromamba mamba conda; do
    if has "$client"; then
      echo "$client"
      return
    fi
  done
}

#   create_conda_environment DIRECTORY PACKAGE ...
create_conda_environment() {
  "$(conda_client)" create -q -y -p "$1" -c conda-forge --override-channels "${@:2}"
}

# Installs a program from conda-forge, and links it into a directory that make puts first in PATH.
install_from_conda() {
  local directory=$HOME/.cache/tinykv/$1
  say "installing $1 with $(conda_client) into $directory"
  create_conda_environment "$directory" "$1"
  mkdir -p "$HOME/.cargo/bin"
  ln -sf "$directory/bin/$1" "$HOME/.cargo/bin/$1"
}

install_mdbook() {
  if [[ -n $(conda_client) ]]; then
    install_from_conda mdbook
  else
    say "installing mdbook with cargo; this takes a few minutes"
    cargo install --locked mdbook
  fi
}

install_kube_apiserver() {
  local directory
  directory=$(kube_apiserver)
  directory=${directory%/bin/*}
  say "installing kube-apiserver with $(conda_client) into $directory"
  # An interrupted installation may have left it.
  rm -rf "$directory"
  create_conda_environment "$directory" "kubernetes-server=${directory##*-}"
}

has_s3_server() {
  has rclone && [[ $(rclone serve --help) == *" s3 "* ]]
}

# Debian 12's rclone has no S3 server.
install_rclone() {
  if [[ -n $(conda_client) ]]; then install_from_conda rclone; else install_packages rclone; fi
  hash -r
  has_s3_server || die "the installed rclone has no S3 server; install rclone 1.65 or later from https://rclone.org"
}

# Makes a program the one that the targets and scripts find, and leaves the user's own PATH alone.
#   link_toolchain PROGRAM
link_toolchain() {
  mkdir -p "$TOOLCHAINS"
  ln -sf "$1" "$TOOLCHAINS"
  hash -r
}

has_go() {
  has go && is_at_least "go$GO_NEEDED" "$(go env GOVERSION)"
}

install_go() {
  bash scripts/setup.sh lint-go
  link_toolchain "$(linters_folder)/bin/go"
  has_go || die "the installed Go is too old; install Go $GO_NEEDED or later from https://go.dev/dl"
}

has_python() {
  has python3 && is_at_least "Python $PYTHON_NEEDED" "$(python3 --version)"
}

# uv downloads a build of Python. It is itself a Python package, which the distribution's older Python can install.
install_python() {
  local directory=${TOOLCHAINS%/*}/python-$PYTHON_NEEDED python
  local remedy="install Python $PYTHON_NEEDED or later, and put it first in PATH as python3"
  say "installing Python $PYTHON_NEEDED into $directory"
  # An interrupted installation may have left it.
  rm -rf "$directory"
  if [[ -n $(conda_client) ]]; then
    create_conda_environment "$directory" "python=$PYTHON_NEEDED" || die "$(conda_client) failed; $remedy"
    python=$directory/bin/python3
  else
    if ! python3 -c 'import ensurepip' 2>/dev/null; then install_packages python3-venv; fi
    export UV_PYTHON_INSTALL_DIR=$directory
    {
      python3 -m venv "$directory/uv" &&
        "$directory/uv/bin/pip" install -q --disable-pip-version-check uv &&
        "$directory/uv/bin/uv" python install --no-bin "$PYTHON_NEEDED" &&
        python=$("$directory/uv/bin/uv" python find --managed-python --system "$PYTHON_NEEDED")
    } || die "uv could not download Python; $remedy"
  fi
  link_toolchain "${python%/*}/python3"
  has_python || die "the installed Python does not run; $remedy"
}

has_java() {
  has javac && is_at_least "javac $JAVA_NEEDED" "$(javac --version)" &&
    has mvn && is_at_least "$MAVEN_NEEDED" "$(mvn --quiet --batch-mode --version)"
}

wanted=$(missing_packages "$@")
# shellcheck disable=SC2086 # names of packages are words
if [[ -n $wanted ]]; then install_packages $wanted; fi
# Optional packages are not worth a password prompt of their own.
optional=$(optional_packages)
if [[ -n $optional ]] && has apt-get && { is_root || [[ -n $wanted ]]; }; then
  say "installing with apt-get: ${optional//$'\n'/ }"
  # shellcheck disable=SC2086 # names of packages are words
  apt_install $optional || say "continuing without these optional packages"
fi
check_cargo_runs
if ! has_rust; then install_rust; fi
if [[ " $* " == *" book "* ]] && ! has mdbook; then install_mdbook; fi
if [[ " $* " == *" go "* ]] && ! has_go; then install_go; fi
if [[ " $* " =~ \ (python|released|dist-test|deployments|lint-python)\  ]] && ! has_python; then install_python; fi
if [[ " $* " == *" java "* ]] && ! has_java; then
  die "the Java client needs JDK $JAVA_NEEDED and Maven $MAVEN_NEEDED or later; install them, and put them in PATH"
fi
if [[ " $* " == *" s3 "* ]] && ! has_s3_server; then install_rclone; fi
if [[ " $* " == *" kube-apiserver "* && ! -x $(kube_apiserver) ]]; then install_kube_apiserver; fi
if [[ " $* " == *" deployments "* ]]; then
  # shellcheck source=/dev/null # a handout lacks it
  source deploy/test/install.sh
  install_engines
fi
if [[ " $*" == *" lint-"* ]]; then
  # shellcheck source=scripts/linters/install.sh
  source scripts/linters/install.sh
  for task in "$@"; do
    if [[ $task == lint-* ]]; then install_linters "${task#lint-}"; fi
  done
fi
