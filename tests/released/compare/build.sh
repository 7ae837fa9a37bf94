#!/usr/bin/env bash
# Compiles the process tests of the release in the current directory, so that they drive the programs in TINYKV_PROGRAMS.
#
#   build.sh TARGET OUTPUT     cargo's target directory, and the directory for the executables
#
# The edits keep every line number, because the exceptions cite them.
set -euo pipefail
target=$1 output=$2
assertions=$(sed '/^ *\/\//d' "$(dirname "$0")/assertions.rs" | tr '\n' ' ')
mapfile -t tools < <(find . -path '*/tinykv/tests/program.rs' -o -path '*/tinykv-ctl/tests/process.rs')
# The process tests have had a package of their own since e74a79e8.
package=server
if [[ -d tests/processes ]]; then package=tests/processes; fi

find "$package/tests" "${tools[@]}" -name '*.rs' -exec sed -i -E \
  -e 's|env!\("CARGO_BIN_EXE_([a-z-]+)"\)|\&(std::env::var("TINYKV_PROGRAMS").unwrap() + "/\1")|' \
  -e 's|std::env::current_exe\(\).unwrap\(\).with_file_name\("[./]+(tinykv[a-z-]*)"\)|std::env::var("TINYKV_PROGRAMS").unwrap() + "/\1"|' \
  -e 's|env!\("CARGO_TARGET_TMPDIR"\)|std::env::temp_dir().display().to_string()|' \
  -e 's|env!\("CARGO_MANIFEST_DIR"\)|"../server"|' {} +
for root in "$package/tests/processes/main.rs" "${tools[@]}"; do
  CODE=$assertions awk '/^(mod|use) / && !seen++ { printf "%s", ENVIRON["CODE"] } 1' "$root" >"$root.new"
  mv "$root.new" "$root"
done
# Cargo builds a package's programs with its tests, but these never run.
for program in server/src/bin/*.rs; do echo 'fn main() {}' >"$program"; done

cargo test --no-run --locked -p "${package##*/}" --test processes --target-dir "$target" --release \
  --config profile.release.opt-level=0 --config 'profile.release.lto="off"' --config profile.release.strip=true \
  --config profile.release.overflow-checks=true --message-format json-render-diagnostics >artifacts.json
cp "$(sed -n 's|.*"executable":"\([^"]*/processes-[^"]*\)".*|\1|p' artifacts.json)" "$output/processes"
# The tools' own tests need only the standard library and tempfile, which the process tests use too.
tempfile=$(sed -n 's|.*"\([^"]*/libtempfile-[^"]*[.]rlib\)".*|\1|p' artifacts.json | tail -n 1)
# Each crate has a directory of its own.
mapfile -t search_paths < <(sed -n 's|.*"\([^"]*\)/lib[^"/]*[.]rlib".*|-Ldependency=\1|p' artifacts.json)
for root in "${tools[@]}"; do
  CARGO_PKG_VERSION=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) \
    rustc --test --edition 2024 --allow unused --cfg 'feature="backup"' --extern "tempfile=$tempfile" \
    "${search_paths[@]}" "${root#./}" -o "$output/$(basename "${root%/tests/*}")"
done
