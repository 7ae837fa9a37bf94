#!/usr/bin/env bash
# A SQL database over the cluster on this machine: starts a TinySQL or TiDB server and opens a prompt. The cluster is started first if none runs, and stays.
#
#   SQL_SERVER=PATH scripts/sql.sh [STATEMENTS]
#
# Environment: SQL_SERVER (the program, named tidb-server by those who build it), SQL_PORT (4000), and DATA and PD_PORT as scripts/cluster.sh takes them.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

readonly START_SECONDS=60
readonly DATA=${DATA:-$PWD/.cluster}
readonly SQL_PORT=${SQL_PORT:-4000}
readonly LOG=$DATA/logs/sql.log

if [[ -z ${SQL_SERVER:-} ]]; then
  die "SQL_SERVER must name the tidb-server executable of TiDB 4.0 or TinySQL. To build TinySQL's, complete the projects of
https://github.com/talent-plan/tinysql, then run there:
    go build -o tidb-server ./tidb-server
and here:
    make sql SQL_SERVER=path/to/tidb-server"
fi
[[ -x $SQL_SERVER ]] || die "SQL_SERVER=$SQL_SERVER is not an executable"
for port in "$SQL_PORT" $((SQL_PORT + 1)); do
  if port_is_busy "$port"; then die "port $port is in use; set SQL_PORT to the first of two consecutive free ports"; fi
done

bash scripts/cluster.sh start
pd_port=$(sed -n 's/^PD_PORT=//p' "$DATA/cluster.env")

say "starting $SQL_SERVER"
settings=() is_tidb=
# Only TiDB knows this flag.
if "$SQL_SERVER" -V >/dev/null 2>&1; then
  is_tidb=1
  # It would tell its makers how it is used.
  echo 'enable-telemetry = false' >"$DATA/tidb.toml"
  settings=(-config "$DATA/tidb.toml" -advertise-address 127.0.0.1)
fi
"$SQL_SERVER" "${settings[@]}" -store tikv -path "127.0.0.1:$pd_port" -host 127.0.0.1 -P "$SQL_PORT" -status-host 127.0.0.1 -status $((SQL_PORT + 1)) >"$LOG" 2>&1 &
server=$!
trap 'kill "$server" 2>/dev/null; wait "$server" 2>/dev/null || :' EXIT
for ((waited = 0; ; waited++)); do
  if port_is_busy "$SQL_PORT"; then break; fi
  kill -0 "$server" 2>/dev/null || die "the SQL server exited: $(tail -n 3 "$LOG")"
  ((waited < START_SECONDS * 10)) || die "the SQL server is not listening after $START_SECONDS s; see $LOG"
  sleep 0.1
done

client=$(command -v mariadb || command -v mysql || :)
if [[ -n $client ]]; then
  connect=("$client" --host 127.0.0.1 --port "$SQL_PORT" --user root)
  if [[ -n $is_tidb ]]; then "${connect[@]}" <scripts/tidb.sql; fi
  "${connect[@]}" ${1:+--table --execute "$1"}
else
  say "neither mysql nor mariadb is installed; connect any MySQL client to 127.0.0.1:$SQL_PORT as root. Ctrl-C stops the server."
  if [[ -n $is_tidb ]]; then say "run scripts/tidb.sql in that client first, once per cluster"; fi
  wait "$server"
fi
