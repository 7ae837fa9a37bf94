#!/usr/bin/env bash
# Runs a cluster on this machine: schedulers and a few stores, each in its own process.
#
#   scripts/cluster.sh start             build, start all processes, wait until every region has a leader
#   scripts/cluster.sh start N           restart store N (or: start scheduler, start scheduler-2)
#   scripts/cluster.sh kill N            send SIGKILL to store N (or: kill scheduler, kill scheduler-2)
#   scripts/cluster.sh status            print one line per process
#   scripts/cluster.sh shell             open the interactive shell of tinykv
#   scripts/cluster.sh stop              send SIGTERM to all processes, wait until they exit
#   scripts/cluster.sh clean-data        delete the data of a stopped cluster
#
# Environment: DATA (directory, default .cluster), and for the first start STORES (3), SCHEDULERS (1, 3 or 5),
# PD_PORT (2379), STORE_PORT (20160), TLS (0; 1 generates certificates and uses TLS for all connections) and OPTIMIZE
# (0; 1 runs the release programs). Store N listens on STORE_PORT + N - 1, and its status port is 20 higher. The first
# scheduler listens on PD_PORT, scheduler-N on PD_PORT + N - 1. Later calls with the same DATA remember all six settings.
#
# DATA contains: cluster.env (the settings), scheduler/, scheduler-N/ and store-N/ (data), logs/, run/ (process ids)
# and certificates/.
set -euo pipefail
# This is not built on `tinykv up`, whose members end with it. Here they outlive the script and restart one by one, and
# a cluster can have several schedulers, TLS and fixed store ports.
if [[ -n ${DATA:-} ]]; then DATA=$(realpath -m "$DATA"); fi
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

export PATH="$HOME/.cargo/bin:$PATH"
readonly STATUS_OFFSET=20
readonly READY_SECONDS=60
readonly STOP_SECONDS=20
readonly DATA=${DATA:-$PWD/.cluster}
# How messages repeat the folder, so that their commands can be copied.
prefix=
if [[ $DATA != "$PWD/.cluster" ]]; then printf -v prefix 'DATA=%q ' "$DATA"; fi
readonly prefix

# ---- settings ----

# Settings of the last start, or the defaults.
declare -A recorded=([STORES]=3 [SCHEDULERS]=1 [PD_PORT]=2379 [STORE_PORT]=20160 [TLS]=0 [OPTIMIZE]=0)

# Reads the settings: environment first, then what the last start wrote, then the defaults.
load_settings() {
  local name value
  if [[ -f $DATA/cluster.env ]]; then
    while IFS='=' read -r name value; do
      if [[ -n ${recorded[$name]:-} ]]; then recorded[$name]=$value; fi
    done <"$DATA/cluster.env"
  fi
  STORES=${STORES:-${recorded[STORES]}}
  SCHEDULERS=${SCHEDULERS:-${recorded[SCHEDULERS]}}
  PD_PORT=${PD_PORT:-${recorded[PD_PORT]}}
  STORE_PORT=${STORE_PORT:-${recorded[STORE_PORT]}}
  TLS=${TLS:-${recorded[TLS]}}
  export OPTIMIZE=${OPTIMIZE:-${recorded[OPTIMIZE]}}
  for name in TLS OPTIMIZE; do
    [[ ${!name} == [01] ]] || die "$name must be 0 or 1, not '${!name}'"
  done
  for name in STORES PD_PORT STORE_PORT; do
    [[ ${!name} =~ ^[1-9][0-9]{0,4}$ ]] || die "$name must be a positive number, not '${!name}'"
  done
  ((STORES <= STATUS_OFFSET)) || die "STORES must be at most $STATUS_OFFSET"
  [[ $SCHEDULERS == [135] ]] || die "SCHEDULERS must be 1, 3 or 5, not '$SCHEDULERS'"
  ((PD_PORT + SCHEDULERS <= 65536)) || die "PD_PORT must be at most $((65536 - SCHEDULERS))"
  ((STORE_PORT + STATUS_OFFSET + STORES <= 65536)) || die "STORE_PORT must be at most $((65536 - STATUS_OFFSET - STORES))"
  if ((PD_PORT + SCHEDULERS > STORE_PORT && PD_PORT < STORE_PORT + STATUS_OFFSET + STORES)); then
    die "the scheduler ports from PD_PORT=$PD_PORT overlap the store ports, $STORE_PORT to $((STORE_PORT + STATUS_OFFSET + STORES - 1))"
  fi
}

save_settings() {
  local name
  mkdir -p "$DATA/logs" "$DATA/run"
  for name in STORES SCHEDULERS PD_PORT STORE_PORT TLS OPTIMIZE; do echo "$name=${!name}"; done >"$DATA/cluster.env"
}

schedulers() {
  echo scheduler
  seq -f 'scheduler-%g' 2 "$SCHEDULERS"
}

# Members of the cluster by name: scheduler, scheduler-2, ..., store-1, store-2, ...
members() {
  schedulers
  seq -f 'store-%g' 1 "$STORES"
}

is_scheduler() {
  [[ $1 == scheduler* ]]
}

# Where the schedulers are, separated by commas.
scheduler_addresses() {
  schedulers | while read -r member; do
    echo "127.0.0.1:$(port_of "$member")"
  done | paste -sd ,
}

# The name for what the user wrote: N, store-N, scheduler or scheduler-N.
member_of() {
  local name=$1 all
  if [[ $name =~ ^[0-9]+$ ]]; then name=store-$name; fi
  all=$(members | paste -sd ' ')
  [[ " $all " == *" $name "* ]] || die "unknown process '$1'; the cluster has: $all"
  echo "$name"
}

port_of() {
  case $1 in
    scheduler) echo "$PD_PORT" ;;
    scheduler-*) echo $((PD_PORT + ${1#scheduler-} - 1)) ;;
    *) echo $((STORE_PORT + ${1#store-} - 1)) ;;
  esac
}

status_port_of() {
  echo $(($(port_of "$1") + STATUS_OFFSET))
}

# The page of a scheduler, which shows the cluster as it is.
page_of() {
  local scheme=http
  if ((TLS)); then scheme=https; fi
  echo "$scheme://127.0.0.1:$(port_of "$1")/"
}

log_of() {
  echo "$DATA/logs/$1.log"
}

# ---- certificates ----

# Sets `flags` to those with which a program shows the certificate of a scheduler, store, operator or client. Without TLS there are none.
set_flags() {
  local folder=$DATA/certificates
  flags=()
  if ((TLS)); then flags=(--ca-path "$folder/ca.pem" --cert-path "$folder/$1.pem" --key-path "$folder/$1-key.pem"); fi
}

# GET from a status port.
get_status() {
  local folder=$DATA/certificates url=$1
  shift
  if ((TLS)); then
    set -- --cacert "$folder/ca.pem" --cert "$folder/client.pem" --key "$folder/client-key.pem" "$@" "https://$url"
  else
    set -- "$@" "http://$url"
  fi
  curl "$@"
}

# ---- processes ----

# Members that this run of the script has started.
launched=()

# When the process started, in clock ticks since boot: with the id, it names a process for good.
start_time() {
  local stat
  stat=$(cat "/proc/$1/stat" 2>/dev/null) || return 1
  stat=${stat##*) }
  # shellcheck disable=SC2086 # the fields are words
  set -- $stat
  # A zombie has ended, though its parent has not looked yet.
  [[ $1 != Z ]] || return 1
  echo "${20}"
}

# Prints the id of a member's process if it is the one that we started and still runs.
pid_of() {
  local pid begun word
  [[ -f $DATA/run/$1.pid ]] || return 1
  read -r pid begun <"$DATA/run/$1.pid" || return 1
  [[ -n $begun && $(start_time "$pid") == "$begun" ]] || return 1
  while IFS= read -r -d '' word; do
    if [[ $word == "$DATA/$1" || $word -ef $DATA/$1 ]]; then # the cluster may have been started through a symlink
      echo "$pid"
      return
    fi
  done <"/proc/$pid/cmdline"
  return 1
}

is_running() {
  pid_of "$1" >/dev/null
}

running_members() {
  local file member
  for file in "$DATA"/run/*.pid; do
    member=$(basename "$file" .pid)
    if is_running "$member"; then echo "$member"; fi
  done
}

# Starts one member in the background, in a session of its own, so that Ctrl-C here does not reach it.
launch() {
  local member=$1 address command pid flags
  set_flags "${member%-*}"
  address=127.0.0.1:$(port_of "$member")
  if is_scheduler "$member"; then
    command=("$binaries/tinykv-scheduler" --name "$member" --addr "$address" --max-replicas $((STORES < 3 ? STORES : 3)))
    command+=(--initial-schedulers "$(scheduler_addresses)")
  else
    command=("$binaries/tinykv-server" --addr "$address" --status-addr "127.0.0.1:$(status_port_of "$member")"
      --scheduler "$(scheduler_addresses)")
  fi
  # The stores share any container, so none may size itself to the whole of it.
  TINYKV_MEMORY_LIMIT=${TINYKV_MEMORY_LIMIT:-1GiB} setsid "${command[@]}" "${flags[@]}" --data-dir "$DATA/$member" </dev/null >>"$(log_of "$member")" 2>&1 9>&- &
  pid=$!
  printf '%s %s\n' "$pid" "$(start_time "$pid")" >"$DATA/run/$member.pid"
  # Until the program has replaced the shell in the new process, nobody could tell that it is ours.
  while start_time "$pid" >/dev/null && ! is_running "$member"; do sleep 0.01; done
  launched+=("$member")
}

# Sets `binaries` to the folder of the programs, and checks that they are there.
find_binaries() {
  local name
  binaries=$(programs_folder)
  for name in tinykv-scheduler tinykv-server tinykv-ctl; do
    [[ -x $binaries/$name ]] || die "$binaries/$name is missing; build it with: make build OPTIMIZE=$OPTIMIZE"
  done
}

# Ends the script with the end of a member's log, after it died.
die_of() {
  printf '\n' >&2
  tail -n 15 "$(log_of "$1")" | sed 's/^/    /' >&2
  die "$1 has exited; the lines above are the end of $(log_of "$1")"
}

# Fails, naming every port that is taken, before anything starts.
check_ports() {
  local member port busy=()
  for member in "$@"; do
    port=$(port_of "$member")
    if port_is_busy "$port"; then busy+=("$port ($member)"); fi
    if is_scheduler "$member"; then continue; fi
    port=$(status_port_of "$member")
    if port_is_busy "$port"; then busy+=("$port (status port of $member)"); fi
  done
  if ((${#busy[@]} > 0)); then
    printf 'error: port in use: %s\n' "${busy[@]}" >&2
    die "free these ports (ss -ltnp shows which process listens), or choose others: make cluster PD_PORT=12379 STORE_PORT=30160"
  fi
}

# ---- waiting ----

# Waits until a check holds, a dot every second; gives up when a member dies or time is over.
wait_until() {
  local what=$1 deadline=$((SECONDS + READY_SECONDS)) rounds=0 member
  shift
  printf '    waiting for %s ' "$what"
  until "$@"; do
    for member in "${launched[@]}"; do
      if ! is_running "$member"; then die_of "$member"; fi
    done
    if ((SECONDS >= deadline)); then
      printf '\n' >&2
      die "timed out after $READY_SECONDS s; see: ${prefix}scripts/cluster.sh status, and the logs in $DATA/logs"
    fi
    if ((++rounds % 10 == 0)); then printf '.'; fi
    sleep 0.1
  done
  printf ' done\n'
}

store_status() {
  get_status "127.0.0.1:$(status_port_of "$1")/status" -fsS --max-time 2 --noproxy '*' 2>/dev/null
}

schedulers_answer() {
  local member
  for member in "${launched[@]}"; do
    if is_scheduler "$member" && ! port_is_busy "$(port_of "$member")"; then return 1; fi
  done
}

stores_answer() {
  local member
  for member in "${launched[@]}"; do
    if ! is_scheduler "$member" && ! store_status "$member" >/dev/null; then return 1; fi
  done
}

# The regions of a status page, one number a line; only those the store leads if `leader` is given.
regions_of() {
  tr '{' '\n' | grep '"term"' | if [[ ${1:-} == leader ]]; then grep '"role": *"leader"' || return 0; else cat; fi |
    sed -n 's/.*"id": *\([0-9]*\).*/\1/p'
}

# True if there is a region, and each region that a store knows is led by one of the running stores.
regions_are_led() {
  local member page known='' led=''
  for member in $(members); do
    if is_scheduler "$member" || ! is_running "$member"; then continue; fi
    page=$(store_status "$member") || return 1
    known+=$(regions_of <<<"$page")$'\n'
    led+=$(regions_of leader <<<"$page")$'\n'
  done
  known=$(sort -u <<<"$known" | sed '/^$/d')
  led=$(sort -u <<<"$led" | sed '/^$/d')
  [[ -n $known && $known == "$led" ]]
}

# ---- commands ----

lock() {
  mkdir -p "$DATA"
  exec 9>"$DATA/lock"
  flock -n 9 || die "another scripts/cluster.sh is running on $DATA"
}

# A running cluster can get more stores, but no other ports and not fewer stores.
check_same_settings() {
  if [[ -z $(running_members) ]]; then return; fi
  if ((STORES < recorded[STORES] || SCHEDULERS < recorded[SCHEDULERS] || PD_PORT != recorded[PD_PORT] || STORE_PORT != recorded[STORE_PORT] || TLS != recorded[TLS])); then
    die "the cluster runs with STORES=${recorded[STORES]} SCHEDULERS=${recorded[SCHEDULERS]} PD_PORT=${recorded[PD_PORT]} STORE_PORT=${recorded[STORE_PORT]} TLS=${recorded[TLS]};" \
      "stop it first: ${prefix}make stop"
  fi
  ((OPTIMIZE == recorded[OPTIMIZE])) || die "the cluster runs with OPTIMIZE=${recorded[OPTIMIZE]}; stop it first: ${prefix}make stop"
}

start_all() {
  local member down=()
  load_settings
  lock
  check_same_settings
  for member in $(members); do
    if ! is_running "$member"; then down+=("$member"); fi
  done
  if ((${#down[@]} == 0)); then
    say "already running"
    # An earlier start may have been interrupted.
    if [[ -e $DATA/run/client-pending ]]; then build_client; fi
    status
    return
  fi
  check_ports "${down[@]}"
  bash scripts/setup.sh cluster
  bash scripts/build.sh --servers
  find_binaries
  save_settings
  touch "$DATA/run/client-pending"
  if ((TLS)); then "$binaries/tinykv-ctl" certificates "$DATA/certificates" >/dev/null; fi
  local begin=${EPOCHREALTIME/[.,]/}
  say "starting ${down[*]}"
  for member in "${down[@]}"; do
    launch "$member"
    if is_scheduler "$member"; then wait_until "$member" schedulers_answer; fi
  done
  wait_until "the stores" stores_answer
  wait_until "a leader in every region" regions_are_led
  printf '    serving after %d ms\n' $(((${EPOCHREALTIME/[.,]/} - begin) / 1000))
  build_client
  greet
}

# Compiles the last program while the cluster serves. Releases the lock, so that the cluster can be stopped meanwhile.
build_client() {
  local client failure="the cluster runs, but tinykv was not built; to try again: make build OPTIMIZE=$OPTIMIZE"
  exec 9>&-
  client=$(programs_folder)/tinykv
  say "the cluster serves clients at $(scheduler_addresses); building the command-line client tinykv"
  if [[ ! -e $client ]] && ! is_optimized; then
    bash scripts/build.sh --without-backups || die "$failure"
    say "$client works now, in another terminal; building its backup commands"
  fi
  bash scripts/build.sh || die "$failure"
  rm -f "$DATA/run/client-pending"
  [[ -n $(running_members) ]] || die "the cluster has stopped; start it with: ${prefix}make cluster"
}

greet() {
  local member flags ctl scheme=http curl=curl folder=$DATA/certificates
  set_flags operator
  # Quoted, so that the commands can be pasted even if a path has spaces.
  printf -v ctl '%q --scheduler %s' "$binaries/tinykv-ctl" "$(scheduler_addresses)"
  if ((TLS)); then
    ctl+=$(printf ' %q' "${flags[@]}")
    printf -v folder %q "$folder"
    scheme=https
    curl="curl --cacert $folder/ca.pem --cert $folder/client.pem --key $folder/client-key.pem"
  fi
  printf '\nThe cluster is ready. Data and logs: %s\n\n' "$DATA"
  for member in $(members); do
    if is_scheduler "$member"; then
      printf '  %-11s 127.0.0.1:%s   %s   (client endpoint and dashboard)\n' "$member" "$(port_of "$member")" "$(page_of "$member")"
    else
      printf '  %-11s 127.0.0.1:%s   %s://127.0.0.1:%s/status\n' "$member" "$(port_of "$member")" "$scheme" "$(status_port_of "$member")"
    fi
  done
  cat <<END

Four things to try:
  1. write and read:    ${ctl/tinykv-ctl --/tinykv --} put hello world
                        ${ctl/tinykv-ctl --/tinykv --} get hello
  2. inspect a store:   $curl $scheme://127.0.0.1:$(status_port_of store-1)/status
  3. see the dashboard: $(page_of scheduler) in a browser
  4. kill a store:      ${prefix}scripts/cluster.sh kill 1
     and restart it:    ${prefix}scripts/cluster.sh start 1

Stop it with: ${prefix}make stop
END
  is_optimized || echo "This is a development build. For the fast one, stop it and run: ${prefix}make cluster OPTIMIZE=1"
}

start_one() {
  local member
  load_settings
  [[ -f $DATA/cluster.env ]] || die "there is no cluster in $DATA yet; start one with: ${prefix}make cluster"
  member=$(member_of "$1")
  lock
  if is_running "$member"; then
    say "$member is already running"
    return
  fi
  check_ports "$member"
  find_binaries
  say "starting $member"
  launch "$member"
  if is_scheduler "$member"; then wait_until "$member" schedulers_answer; else wait_until "$member" stores_answer; fi
}

kill_one() {
  local member pid
  load_settings
  member=$(member_of "$1")
  lock
  pid=$(pid_of "$member") || die "$member is not running"
  kill -KILL "$pid"
  while is_running "$member"; do sleep 0.02; done
  say "killed $member (process $pid); restart it with: ${prefix}scripts/cluster.sh start ${member#store-}"
}

status() {
  local member pid page state=0
  [[ -f $DATA/cluster.env ]] || die "there is no cluster in $DATA; start one with: ${prefix}make cluster"
  load_settings
  for member in $(members); do
    if ! pid=$(pid_of "$member"); then
      printf '  %-11s 127.0.0.1:%-6s down\n' "$member" "$(port_of "$member")"
      state=1
    elif is_scheduler "$member"; then
      printf '  %-11s 127.0.0.1:%-6s up    process %s, dashboard at %s\n' "$member" "$(port_of "$member")" "$pid" "$(page_of "$member")"
    elif page=$(store_status "$member"); then
      printf '  %-11s 127.0.0.1:%-6s up    process %s, store id %s, regions led: %s of %s\n' \
        "$member" "$(port_of "$member")" "$pid" "$(sed -n 's/^{"store_id": *\([0-9]*\).*/\1/p' <<<"$page")" \
        "$(regions_of leader <<<"$page" | wc -l)" "$(regions_of <<<"$page" | wc -l)"
    else
      printf '  %-11s 127.0.0.1:%-6s running as process %s, but status port %s does not respond\n' "$member" "$(port_of "$member")" \
        "$pid" "$(status_port_of "$member")"
      state=1
    fi
  done
  return "$state"
}

# SIGTERM to the members given, then waits for their end.
stop_members() {
  local member pid deadline left=("$@")
  for member in "$@"; do
    if pid=$(pid_of "$member"); then kill -TERM "$pid"; fi
  done
  deadline=$((SECONDS + STOP_SECONDS))
  while true; do
    left=()
    for member in "$@"; do
      if is_running "$member"; then left+=("$member"); else rm -f "$DATA/run/$member.pid"; fi
    done
    if ((${#left[@]} == 0)); then return; fi
    if ((SECONDS >= deadline)); then
      die "still running after $STOP_SECONDS s: ${left[*]}; see $DATA/logs, and kill it with: ${prefix}scripts/cluster.sh kill N"
    fi
    sleep 0.1
  done
}

stop_all() {
  local running stores schedulers
  load_settings
  if [[ ! -f $DATA/cluster.env ]]; then
    say "there is no cluster in $DATA"
    return
  fi
  lock
  mapfile -t running < <(running_members)
  if ((${#running[@]} == 0)); then
    say "nothing is running"
    return
  fi
  say "stopping ${running[*]}"
  # Stores first, so that their last heartbeats still find the scheduler.
  mapfile -t stores < <(printf '%s\n' "${running[@]}" | sed '/^scheduler/d')
  mapfile -t schedulers < <(printf '%s\n' "${running[@]}" | sed '/^store/d')
  stop_members "${stores[@]}"
  if ((${#schedulers[@]} > 0)); then stop_members "${schedulers[@]}"; fi
  say "stopped; the data stays in $DATA"
}

clean_data() {
  local running
  load_settings
  if [[ ! -f $DATA/cluster.env ]]; then
    say "there is no cluster in $DATA"
    return
  fi
  lock
  mapfile -t running < <(running_members)
  if ((${#running[@]} > 0)); then die "still running: ${running[*]}; stop the cluster first: ${prefix}make stop"; fi
  rm -rf "$DATA"/store-[0-9]* "$DATA/scheduler" "$DATA"/scheduler-[0-9]* "$DATA/logs" "$DATA/run" "$DATA/certificates"
  rm -f "$DATA/cluster.env" "$DATA/lock"
  if ! rmdir "$DATA" 2>/dev/null; then say "kept $DATA: it contains files that do not belong to the cluster"; fi
  say "removed the cluster's data from $DATA"
}

open_shell() {
  local flags=() addresses
  # Another port than the recorded one names another cluster, to which none of the recorded settings applies.
  if [[ -z ${PD_PORT:-} ]] || grep -qsxF "PD_PORT=$PD_PORT" "$DATA/cluster.env"; then
    load_settings
    [[ -z $prefix || -f $DATA/cluster.env ]] || say "there is no cluster in $DATA; using the default port $PD_PORT" >&2
    set_flags operator
    addresses=$(scheduler_addresses)
  else
    addresses=127.0.0.1:$PD_PORT
  fi
  bash scripts/setup.sh cluster
  bash scripts/build.sh
  exec "$(programs_folder)/tinykv" --scheduler "$addresses" "${flags[@]}"
}

usage() {
  sed -n '2,/^set /s/^# \{0,1\}//p' "$0"
}

case ${1:-}/$# in
  start/1) start_all ;;
  start/2) start_one "$2" ;;
  kill/2) kill_one "$2" ;;
  status/1) status ;;
  shell/1) open_shell ;;
  stop/1) stop_all ;;
  clean-data/1) clean_data ;;
  help/1 | --help/1 | -h/1) usage ;;
  *)
    usage >&2
    exit 2
    ;;
esac
