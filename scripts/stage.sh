#!/usr/bin/env bash
# Builds the release programs, and lays out everything that is installed in target/stage, as it would be in /usr/local.
# scripts/install.sh and scripts/dist.sh start from there.
#
# With TINYKV_PROGRAMS=DIR it takes the programs from that directory and compiles nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh
# shellcheck source=scripts/progress.sh
source scripts/progress.sh

export PATH="$HOME/.cargo/bin:$PATH"
umask 022

programs=${TINYKV_PROGRAMS:-}
if [[ -z $programs ]]; then
  bash scripts/setup.sh rocksdb notices
  claim_target_folder
  say "building the release programs"
  with_progress building cargo build --release --locked "${PROGRAM_PACKAGES[@]}" --bins
  programs=$(target_folder)/release
else
  bash scripts/setup.sh notices
fi

stage=$(target_folder)/stage
rm -rf "$stage"
mkdir -p "$stage"/{bin,lib/systemd/system,lib/sysusers.d,share/doc/tinykv,share/tinykv/config}
for program in "${PROGRAMS[@]}"; do
  [[ -x $programs/$program ]] || die "$programs/$program is missing"
  read -r _ version _ < <("$programs/$program" --version)
  [[ $version == "$(package_version)" ]] || die "$programs/$program has version $version, but this tree has $(package_version)"
  install -m 755 "$programs/$program" "$stage/bin"
  "$stage/bin/$program" --generate-manual "$stage/share"
done
install -m 644 deploy/systemd/*.service "$stage/lib/systemd/system"
install -m 644 deploy/systemd/sysusers.conf "$stage/lib/sysusers.d/tinykv.conf"
install -m 644 deploy/config/*.toml "$stage/share/tinykv/config"
cp -R deploy/monitoring "$stage/share/tinykv"
install -m 644 LICENSE CHANGELOG.md "$stage/share/doc/tinykv"
install -m 644 deploy/README.package.md "$stage/share/doc/tinykv/README.md"
bash scripts/notices.sh >"$stage/share/doc/tinykv/THIRD-PARTY-NOTICES"
chmod -R u=rwX,go=rX "$stage"
