# Long steps tell how far they are: on a terminal in one line that stays in its place, elsewhere in a line now and then.
# To be sourced, not run, after lib.sh.
# shellcheck shell=bash

# Seconds between two lines where there is no terminal.
readonly LOG_EVERY=30

progress_begin=0 progress_last=0

# Shows a line in place of the one before it, or, in a log, if the last one is old enough.
progress() {
  local text="    $*, $((SECONDS - progress_begin)) s"
  if [[ -t 2 ]]; then
    printf '\r\033[K%s' "${text:0:$((${COLUMNS:-$(tput cols 2>/dev/null || echo 80)} - 1))}" >&2
  elif ((SECONDS - progress_last >= LOG_EVERY)); then
    progress_last=$SECONDS
    printf '%s\n' "$text" >&2
  fi
}

# Takes the line away, so that something else can be printed.
progress_clear() {
  if [[ -t 2 ]]; then printf '\r\033[K' >&2; fi
}

# How much of RocksDB's C++ is compiled, if somebody is at it.
rocksdb_progress() {
  local folder files objects
  for folder in "${XDG_CACHE_HOME:-$HOME/.cache}"/tinykv/*.building; do
    if [[ ! -d $folder ]]; then continue; fi
    files=$(find "$folder" -name '*.cc' | wc -l)
    objects=$(find "$folder" -name '*.o' | wc -l)
    # Two sources are compiled where they are.
    printf ', RocksDB: %d of %d files' "$objects" $((files + 2))
  done
}

# Runs cargo, and shows how many crates are done instead of a line for each. What cargo has to say besides is printed.
#   with_progress building cargo build ...
with_progress() {
  local what=$1
  shift
  progress_begin=$SECONDS progress_last=$SECONDS
  # cargo ends its own progress line with a carriage return.
  {
    CARGO_TERM_PROGRESS_WHEN=always CARGO_TERM_PROGRESS_WIDTH=120 CARGO_TERM_COLOR=never "$@" 2>&1 >&3 3>&- |
      stdbuf -oL tr '\r' '\n' | show_cargo "$what" >&2
  } 3>&1
}

# Reads what cargo prints.
show_cargo() {
  local what=$1 line crates='' ended
  while true; do
    # A crate may take minutes; the line shows that time goes by.
    ended=0
    IFS= read -r -t 2 line || ended=$?
    if ((ended == 1)); then break; fi
    if ((ended > 1)) && [[ -n $crates ]]; then progress "$what: $crates$(rocksdb_progress)"; fi
    if ((ended > 1)); then continue; fi
    line=${line//$'\033[K'/}
    if [[ $line =~ \]\ ([0-9]+)/([0-9]+) ]]; then
      crates="${BASH_REMATCH[1]} of ${BASH_REMATCH[2]} crates"
      progress "$what: $crates$(rocksdb_progress)"
    elif [[ $line =~ ^\ *(Compiling|Checking|Documenting|Downloaded|Downloading|Fetch|Updating|Locking|Blocking|Adding|Fresh|Executable)\  ]]; then
      if [[ -z $crates ]]; then progress "$what: ${line#"${line%%[! ]*}"}"; fi
    elif [[ -n ${line// /} ]]; then
      progress_clear
      printf '%s\n' "$line"
    fi
  done
  progress_clear
}
