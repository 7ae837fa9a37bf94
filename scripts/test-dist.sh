#!/usr/bin/env bash
# `make test-dist`: checks what `make dist` has written, and uses it as a new user would. Installs nothing on this machine.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH"
dist=$(target_folder)/dist
version=$(package_version)
scratch=$(mktemp -d)
up=''

clean_up() {
  if [[ -n $up ]] && kill "$up" 2>/dev/null; then wait "$up" || echo "tinykv up exited with $?" >&2; fi
  rm -rf "$scratch"
}
trap clean_up EXIT

check_tarball() {
  local program file
  tar -C "$scratch" -xzf "$dist"/*.tar.gz
  mv "$scratch/tinykv-$version-linux-$(uname -m)" "$scratch/tarball"
  for program in "${PROGRAMS[@]}"; do
    [[ $("$scratch/tarball/bin/$program" --version) =~ ^$program\ $version\ \([0-9a-f]{7,}\)$ ]] ||
      die "$program --version lacks the version or the commit"
    bash -n "$scratch/tarball/share/bash-completion/completions/$program"
    zsh -n "$scratch/tarball/share/zsh/site-functions/_$program"
    for file in "man/man1/$program.1" "fish/vendor_completions.d/$program.fish"; do
      [[ -s $scratch/tarball/share/$file ]] || die "the tarball lacks share/$file"
    done
  done
  [[ -s $scratch/tarball/share/man/man1/tinykv-ctl-store-list.1 ]] || die "the tarball lacks the man pages of subcommands"
  for file in lib/systemd/system/tinykv-backup{.service,.timer,-retry.timer} share/tinykv/backup.env; do
    [[ -s $scratch/tarball/$file ]] || die "the tarball lacks $file"
  done
  for file in 'librocksdb-sys .*: rocksdb/LICENSE.leveldb' 'ring .*: LICENSE' 'tokio .*: LICENSE'; do
    grep -q "^======== $file" "$scratch/tarball/share/doc/tinykv/THIRD-PARTY-NOTICES" || die "the notices lack $file"
  done
}

# Checks the manual under a prefix against the pages that its programs, alerts, units and settings cite.
check_manual() {
  local documents=$1/share/doc/tinykv cited links page target
  cited=$(grep -rahoE 'docs/[a-z0-9/-]+\.md' "${PROGRAMS[@]/#/$1/bin/}" "$1"/{lib,share/tinykv} | sort -u) ||
    die "nothing in $1 cites the manual"
  for page in $cited; do
    [[ -s $documents/$page ]] || die "$page is cited, but is not in $documents"
    grep -qF "(${page#docs/})" "$documents/docs/README.md" || die "the index in $documents lacks $page"
  done
  links=$(cd "$documents" && grep -roP --include='*.md' '\]\(\K[^):#]+(?=[)#])' docs)
  while IFS=: read -r page target; do
    [[ -e $documents/${page%/*}/$target ]] || die "$documents/$page links to $target, which is missing"
  done <<<"$links"
  if grep -r 'source tree: docs/pictures' "$documents/docs"; then die "scripts/stage.sh must stage these pictures"; fi
  # Handouts leave two of their pages out only because they have no packages.
  for page in docs/{lab,internals,contribute} $(grep -oP '^ +"\Kdocs/[^"]+' labs.toml); do
    if [[ $page == docs/start/install.md || $page == docs/operate/containers.md ]]; then continue; fi
    [[ ! -e $documents/$page ]] || die "$documents/$page may reveal solutions of the lab"
  done
  [[ $("$1/bin/tinykv-ctl" --help) == *share/doc/tinykv/docs* ]] || die "--help does not say where the manual is"
}

# Runs the tester of each package outside the tree, without Rust on the PATH.
check_tester() {
  local prefix report python
  python=$(python3 -c 'import sys; print(sys.executable)')
  cp -R lab/design/languages/python "$scratch/student"
  for prefix in "$scratch/tarball" "$scratch/deb/usr"; do
    report=$(cd "$scratch/student" && env -i PATH=/usr/bin:/bin SEEDS=0 PROGRAM="'$python' -B -m tinykv raft" \
      "$prefix/bin/tinykv-tester" test-project design-mixed --milestone 1) || die "the tester in $prefix fails: $report"
    [[ $report == *" tests passed, "* ]] || die "the tester in $prefix prints no points: $report"
    compgen -G "$prefix/share/man/man1/tinykv-tester.1*" >/dev/null || die "$prefix lacks the tester's man page"
    zgrep -q '^======== raft .*: LICENSE' "$prefix"/share/doc/tinykv/THIRD-PARTY-NOTICES.tester* ||
      die "the tester's notices in $prefix lack the raft crate"
  done
}

check_tinykv_up() {
  local port bin=$scratch/tarball/bin deadline=$((SECONDS + 60))
  port=$(free_ports)
  (cd "$scratch" && PATH=/usr/bin:/bin exec "$bin/tinykv" up --port "$port" --data-dir up) >"$scratch/up.log" 2>&1 &
  up=$!
  until "$bin/tinykv-ctl" --scheduler "127.0.0.1:$port" raw put hello world >/dev/null 2>&1; do
    if ((SECONDS > deadline)) || ! kill -0 "$up" 2>/dev/null; then die "tinykv up does not serve: $(<"$scratch/up.log")"; fi
    sleep 0.2
  done
  [[ $("$bin/tinykv-ctl" --scheduler "127.0.0.1:$port" raw get hello) == world ]] || die "get does not return what put wrote"
  kill "$up"
  wait "$up" || die "tinykv up exited with $? after SIGTERM"
  up=''
  if port_is_busy "$port"; then die "tinykv up left its scheduler running"; fi
}

check_debian_package() {
  lintian --fail-on error,warning --allow-root "$dist"/*.deb
  dpkg-deb --raw-extract "$dist"/*.deb "$scratch/deb"
  (cd "$scratch/deb" && md5sum --check --quiet DEBIAN/md5sums)
  [[ -s $scratch/deb/usr/lib/systemd/system/tinykv-backup.timer ]] || die "the Debian package lacks the backup timer"
  [[ -z $(find "$scratch/deb" -name '*.wants') ]] || die "the Debian package must not enable a unit"
  [[ ! -e $scratch/deb/etc/tinykv/backup.env ]] || die "the Debian package must not install a readable file for credentials"
}

check_shared_build() {
  touch "$scratch/packaged"
  make --silent release-programs
  [[ $(target_folder)/release/tinykv-server -ot $scratch/packaged ]] ||
    die "make dist and OPTIMIZE=1 build differently, so each recompiles the other's programs"
}

check_make_install() {
  local prefix="$scratch/a prefix" complaints
  export TINYKV_PROGRAMS=$scratch/tarball/bin
  make --silent install PREFIX=/usr/local DESTDIR="$scratch/staged"
  diff -r --exclude=installed-files "$scratch/tarball" "$scratch/staged/usr/local"

  make --silent install PREFIX="$prefix"
  # It exits with 0 after a mere warning, such as an unknown key.
  complaints=$(MANPATH=$prefix/share/man systemd-analyze verify "$prefix"/lib/systemd/system/*.{service,timer} 2>&1) ||
    die "systemd rejects the units: $complaints"
  if grep tinykv <<<"$complaints"; then die "systemd warns about the units"; fi
  touch "$prefix/bin/other"
  make --silent uninstall PREFIX="$prefix"
  [[ $(find "$prefix" -type f) == "$prefix/bin/other" ]] || die "make uninstall must remove exactly what make install wrote"
  [[ ! -e $prefix/share/doc/tinykv ]] || die "make uninstall left the directories of the manual"
}

check_reproducibility() {
  local checksums
  checksums=$(<"$dist/SHA256SUMS")
  (umask 077 && TZ=Asia/Tokyo TINYKV_PROGRAMS=$scratch/tarball/bin bash scripts/dist.sh >/dev/null)
  [[ $(<"$dist/SHA256SUMS") == "$checksums" ]] || die "the same programs gave different packages"
}

say "checksums and image tags"
(cd "$dist" && sha256sum --check --quiet SHA256SUMS)
for file in deploy/docker/{Dockerfile,compose.yaml} deploy/kubernetes/{,backup/}kustomization.yaml; do
  grep -qE "(tinykv:|newTag: )$version\b" "$file" || die "$file does not name the image of version $version"
done
say "the tarball"
check_tarball
say "the Debian package"
check_debian_package
say "the manual"
check_manual "$scratch/tarball"
check_manual "$scratch/deb/usr"
if [[ -z ${TINYKV_PROGRAMS:-} || -e $TINYKV_PROGRAMS/tinykv-tester ]]; then
  say "the lab's tester"
  check_tester
fi
if [[ -z ${TINYKV_PROGRAMS:-} ]]; then
  say "the build that other targets share"
  check_shared_build
fi
say "make install and make uninstall"
check_make_install
say "reproducibility"
check_reproducibility
say "tinykv up"
check_tinykv_up
say "the packages work"
