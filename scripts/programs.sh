# A clone whose programs were built on this machine before, from the very same files, takes them as they are. To be sourced, not run, after
# crates.sh.
# shellcheck shell=bash

# The folder for what is built from the files as they are now, with this compiler and these settings. Outside of a git tree there is none.
programs_folder() {
  local key
  key=$({
    basename "$(crates_folder)"
    current_commit # The programs show it.
    git ls-files --cached --others --exclude-standard -z -- ':!docs' ':!scripts' ':!*.md' | sort -z | xargs -0 sha256sum
  } 2>/dev/null | sha256sum) || return 0
  printf '%s/programs-%s' "$(dirname "$(crates_folder)")" "${key:0:16}"
}

# Puts kept programs into a target folder in which cargo has built nothing yet. Fails if there are none for these files: then cargo has to build.
#   take_programs FOLDER
take_programs() (
  kept=$1 target=$(target_folder)
  if [[ -z $kept || -d $target/debug/.fingerprint ]]; then exit 1; fi
  lock_crates "$kept"
  if [[ ! -d $kept ]]; then exit 1; fi
  mkdir -p "$target/debug"
  for program in "${PROGRAMS[@]}"; do
    # A process may run what is there.
    if ! cmp -s "$kept/$program" "$target/debug/$program"; then cp --remove-destination "$kept/$program" "$target/debug"; fi
  done
)

# Keeps what cargo has just built, unless somebody has changed a file meanwhile. Those of other versions go.
#   keep_programs FOLDER
keep_programs() (
  kept=$1
  if [[ -z $kept || $(programs_folder) != "$kept" ]]; then exit 0; fi
  lock_crates "$kept"
  if [[ -d $kept ]]; then exit 0; fi
  target=$(target_folder)
  rm -rf "$kept.making"
  mkdir -p "$kept.making"
  cp "${PROGRAMS[@]/#/$target/debug/}" "$kept.making"
  find "$(dirname "$kept")" -maxdepth 1 -name 'programs-*' ! -name "$(basename "$kept").making" -exec rm -rf {} +
  mv -T "$kept.making" "$kept"
)
