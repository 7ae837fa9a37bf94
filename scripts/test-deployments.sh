#!/usr/bin/env bash
# `make test-deployments`: packages the development programs, or those in TINYKV_PROGRAMS, and runs the files of deploy/
# under Docker, systemd and Kubernetes. deploy/test/run.py replaces this shell, so that it receives Ctrl-C.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH:/usr/sbin"
umask 022

bash scripts/setup.sh deployments
python3 -B deploy/test/run.py --check
if [[ -z ${TINYKV_PROGRAMS:-} ]]; then
  bash scripts/setup.sh rocksdb
  bash scripts/build.sh
fi
programs=${TINYKV_PROGRAMS:-$(programs_folder)}
engines=$(engines_folder)
# The sandboxes see this directory as /shared.
shared=$(target_folder)/deployments

mkdir -p "${shared%/*}"
exec 9>"$shared.lock"
flock --nonblock 9 || die "another run uses $shared; wait until it ends"
rm -rf "$shared"
mkdir -p "$shared"/{logs,programs,tree}
for program in "${PROGRAMS[@]}"; do
  [[ -x $programs/$program ]] || die "$programs/$program is missing; set TINYKV_PROGRAMS to a directory with ${PROGRAMS[*]}"
  strip -o "$shared/programs/$program" "$programs/$program"
done
CARGO_TARGET_DIR=$shared TINYKV_PROGRAMS=$shared/programs bash scripts/dist.sh --for-tests
cp -R .dockerignore deploy docs "$shared/tree"
cp "$engines/base.tar" "$shared"
exec python3 -B deploy/test/run.py "$engines" "$shared" "$shared.sandbox"
