#!/usr/bin/env bash
# Runs commands of the released manuals on a cluster in the state that they presuppose. run.py starts each scenario in
# a private network, in a directory with the releases' sources and the file `commands`.
#
# A scenario selects commands by pattern and never restates them, so what runs is the released text.
set -Eeuo pipefail
trap 'echo "manual.sh:$LINENO failed"' ERR
readonly SOURCES=$PWD
if [[ ! -f commands ]]; then
  echo "error: start this script through run.py" >&2
  exit 1
fi
cd "$HOME"
mkdir -p target/debug backup backups etc/tinykv data
ln -s "$TINYKV_PROGRAMS"/tinykv* target/debug
for host in 1 2 3; do ip address add "10.0.0.$host/32" dev lo; done

# attempt ACTION COMMAND: reports a failure, and continues.
attempt() {
  if ! "$1" "$2" </dev/null >output 2>&1; then echo "DIFFERENCE \`$2\` $(tail -n 5 output | tr '\n' ' ')"; fi
}

# each ACTION PATTERN [WORD=VALUE...]: calls ACTION with each command whose end matches, after replacing the words.
# Optional arguments are kept, and absolute paths become relative.
each() {
  local action=$1 lines line word edits='s/[][]|…|\.\.\.//g; s, /(backup|etc), \1,g'
  lines=$(grep -E -- "(^|[ /-])($2)\$" "$SOURCES/commands")
  for word in "${@:3}"; do edits+="; s#\\b${word%%=*}\\b#${word#*=}#g"; done
  while IFS= read -r line; do
    echo "RAN $line"
    attempt "$action" "$(sed -E "$edits" <<<"$line")"
  done <<<"$lines"
}

# BEFORE prepares each command, and AFTER checks its effect.
succeeds() { eval "${BEFORE:-}" && bash -o pipefail -c "$1" && eval "${AFTER:-}"; }
run() { each succeeds "$@"; }
# For a command whose error the manual shows.
fails() { ! bash -c "$1" && eval "$AFTER"; }

# Repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 240))
  until eval "$*" >awaited 2>&1; do
    if ((SECONDS > deadline)); then
      echo "timed out: $*: $(tail -n 3 awaited)"
      return 1
    fi
    sleep 0.2
  done
}

# Starts a command that does not end by itself, and waits for UNTIL. Sets `pid` and `log`.
start() {
  log=$(mktemp)
  bash -c "exec $1" >"$log" 2>&1 &
  pid=$!
  if await "! kill -0 $pid || { $UNTIL; }" && kill -0 "$pid"; then return; fi
  tail -n 2 "$log"
  return 1
}

stop() { kill -KILL "$1" && await "! kill -0 $1"; }
start_and_stop() { start "$1" && stop "$pid"; }
listens() { (exec 3<>"/dev/tcp/${1/://}"); }
printed() { grep -q "$1" "$log"; }
id_of() { tinykv-ctl --json store list | jq -e ".[] | select(.status_port == \"$1\").store"; }
region_of() { tinykv-ctl --json region find "$1" | jq .region.region; }
is_member() { tinykv-ctl --scheduler 10.0.0.1:2379 scheduler member list | grep -E "\b$1 .*\bUp\b"; }
serves() { tinykv put user/alice 1; }

stores=()
store() {
  local status=127.0.0.1:$((20179 + $1))
  UNTIL="id_of $status" start "tinykv-server --addr 127.0.0.1:$((20159 + $1)) --status-addr $status \
    --data-dir data/store-$1 --scheduler ${TINYKV_SCHEDULER:-127.0.0.1:2379}"
  stores[$1]=$pid
}

# Three stores get the ids 1 to 3, as in the manuals. Sets `region` to the id of the first region.
cluster() {
  local number
  UNTIL='listens 127.0.0.1:2379' start "tinykv-scheduler --data-dir data/scheduler --max-replicas $1 ${2:-}"
  scheduler=$pid
  for number in $(seq "$1"); do store "$number"; done
  await serves
  region=$(region_of z)
}

# Replaces the cluster on port 3379 by an empty one.
empty_cluster() {
  if [[ -n ${spare:-} ]]; then kill "$spare" && wait "$spare"; fi
  UNTIL='printed "is ready"' start "tinykv up --port 3379 --data-dir $(mktemp -d)"
  spare=$pid
}

scenario_keys() {
  local page typed
  cluster 1
  run 'keyspace create (shop|DEFAULT --id 0|NAME --id ID)' ID=77
  printf '\x89PNG\0' >logo.png
  run "put [^'].+"
  AFTER='grep -q "belong to keyspace 1" output' each fails "put '.+"
  run 'txn put KEY VALUE' KEY=user/2
  AFTER='grep -q . output' run "get [^'s].*|scan( .+)?" N=5 START=a END=z 5m=0s \
    "2026-01-31T12:00:00Z=$(date -u +%FT%T.%3NZ)"
  AFTER='grep -q "pass --raw" output' each fails 'get session/7'
  run 'txn mvcc .+|txn lock list.*' N=5 START=a END=z
  run 'keyspace list|completion bash|--version|tinykv --keyspace shop|\| tinykv'
  run 'raw delete KEY|tinykv delete user/[12]'
  for page in "$SOURCES"/{aacd2bc2,a00e504a}/docs/start/quick-start.md "$SOURCES"/*/docs/use/command-line.md; do
    typed=$(grep -oP '^(tinykv|txn \d+)> \K.*' "$page")
    tinykv <<<"$typed"
  done
  UNTIL='serves && printed alice' each start_and_stop 'tinykv watch( user/| PREFIX| --name NAME| --prefix .+)?' \
    PREFIX=user
  UNTIL='TINYKV_KEYSPACE=shop serves && printed alice' each start_and_stop 'shop watch'
  each confirmed 'delete (--prefix user/|--all --keyspace NAME)' NAME=shop
  [[ $(tinykv scan --prefix user/ --count) == 0 && $(tinykv --keyspace shop scan --count) == 0 ]]
  run 'gc hold .+'
  BEFORE='tinykv put user/a new' AFTER='tinykv get user/a | grep -x old' \
    run 'flashback [0-9]{18} .*|flashback TO.*' START=a END=z \
    "([0-9]{18}|TO)=$(tinykv-ctl txn put user/a old | grep -oE '[0-9]{18}')"
  run 'flashback (0s|5m)'
  run 'gc remove (rescue|dump|tinykv_feed_NAME)'
  BEFORE='tinykv-ctl gc hold backup --global --ttl 1h' run 'gc remove tinykv_backup_.+' 'tinykv_backup_\w+=backup'
  run 'gc (status|run.*)'
}

confirmed() { script --quiet --return --command "$1" /dev/null <<<y; }

scenario_files() {
  cluster 1
  tinykv-ctl keyspace create shop
  printf 'key,value\nuser/1,Ada\nuser/2,Zoë\n' >users.csv
  gzip --keep users.csv
  run 'import (users|rows|items|FILE).csv.*|zcat .*' '(rows|items|FILE)=users'
  printf 'id,name,city\n1,Ada,London\n' >people.csv
  AFTER='grep -q Ada output' run 'import people.csv .*'
  printf '%s' '{"text":"two\nlines","path":"C:\\Users"}' | tinykv put user/3 --value-file -
  BEFORE='rm users.csv' AFTER='grep Zoë users.csv' run 'export (users|copy).csv.*' copy=users
  BEFORE='tinykv put --raw --ttl 10m session/7 token' AFTER='grep -q expires_at output' run 'export - --raw'
  BEFORE='tinykv --keyspace shop delete user/3' AFTER='diff <(tinykv scan) <(tinykv --keyspace shop scan)' \
    run 'export - \| .*'
  # Each source program is replaced by its recorded output.
  cp "$SOURCES"/e74a79e8/cmd/tinykv/tests/files/etcdctl.json .
  printf 'p\tAda\n' >postgres.txt
  BEFORE='tinykv delete a' AFTER='tinykv get a | grep Users' \
    run 'etcdctl .* import -( --format etcd)?' 'etcdctl .* json=cat etcdctl.json'
  AFTER='tinykv get p | grep -x Ada' run 'psql .* postgres' 'psql .* tinykv=<postgres.txt tinykv'
  # aacd2bc2 documents these inputs without a command line.
  AFTER='tinykv get a | grep -x x' attempt succeeds "echo a,1,x | tinykv import - --value-column 3"
  printf 'key\tvalue\nb\t"two\nlines"\n' >quoted.tsv
  AFTER='tinykv get b --json | grep -E "two.{2,5}lines"' attempt succeeds 'tinykv import quoted.tsv'
}

scenario_bench() {
  cluster 1
  AFTER='rm report.html' run 'bench ABE --report .+' FILE=report 'ABE=ABE --records 100 --seconds 1 --clients 4'
  AFTER='rm report.html' run 'bench ABE --records .+' 'seconds 8=seconds 1'
}

restore() {
  TINYKV_SCHEDULER=127.0.0.1:3379 BEFORE=empty_cluster AFTER="tinykv get user:1 --keyspace '${2:-}'" run "$1"
}

scenario_backup() {
  cluster 1
  tinykv-ctl keyspace create shop
  tinykv put user:1 Ada
  tinykv put user:1 Bob --keyspace shop
  run 'backup-key .+'
  run 'backup (/[^ ]+|DEST --keyspace shop)'
  for _ in 2 3; do run 'backup --incremental .*'; done
  # The manual restores the third backup of the second chain.
  for _ in {1..10}; do run 'backup /[^ ]+ --keep 14'; done
  run 'backup /.* --dry-run'
  run 'backup --verify [^ ]+'
  restore 'restore /[^ ]+( --(backup|from|prefix|skip).*)?'
  restore 'restore .* --keyspace shop' shop
  restore 'restore .* --as shop-monday' shop-monday
  restore 'restore .* --as monday' monday
  rm -r backup/week-01
  run 'backup /.* backup.key'
  run 'backup --verify /.* backup.key'
  restore 'restore /.* backup.key'
}

# The released systemd service, for enough nights to prune the first chain, and the CronJob.
scenario_nightly() {
  local deploy=$SOURCES/a00e504a/deploy service job
  cluster 1
  tinykv backup-key etc/tinykv/backup.key
  service=$(grep -rhE '^BACKUP_(KEEP|OPTIONS)=' --include backup.env "$deploy" | tr '\n' ';')
  service+=$(grep -rhoP '^ExecStart=\S*/\Ktinykv backup .*' "$deploy")
  job=$(grep -rhoP --include '*.yaml' '^ *- \K--.*' "$deploy/kubernetes/backup" | sed 's,=/,=,' | tr '\n' ' ')
  for _ in {1..21}; do BACKUP_DESTINATION=nightly attempt succeeds "$service"; done
  [[ $(echo nightly/chain-*) == 'nightly/chain-000002 nightly/chain-000003' ]]
  AFTER='test -d job/chain-000001' attempt succeeds "tinykv backup job $job"
}

scenario_s3() {
  cluster 1
  tinykv put user:1 Ada
  tinykv backup-key backup.key
  mkdir -p s3/bucket
  UNTIL='listens 127.0.0.1:9000' start 'rclone serve s3 --addr 127.0.0.1:9000 --auth-key test,test s3'
  export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_REGION=eu-west-1
  run 'backup s3:.* --s3-endpoint .*' week-01=week-02
  export AWS_ENDPOINT_URL=http://127.0.0.1:9000
  run 'backup s3:[^ ]+'
  # The manual restores the third backup of the second chain.
  for _ in {1..10}; do run 'backup s3:.* --keep .*'; done
  run 'backup --verify s3:.*'
  restore 'restore s3:.*'
  run 'backup s3:.* --keep-daily .*'
}

scenario_placement() {
  local fourth ids
  cluster 3 --manual
  await tinykv-ctl health
  run 'ctl (--json |\[.*\] )?(status|health|(store|region|scheduler member) list|scheduler (operators|settings))'
  UNTIL='printed LEADERS' each start_and_stop 'status --watch'
  run 'region (show ID|check.*)|why (region|store) .+|store show 3' 'store ID=store 3' "(ID|4|48)=$region"
  run 'store can-stop .+'
  run 'store (label .+|leaders .+ none)' ID=3
  run 'store leaders 3 balanced'
  store 4
  fourth=$(id_of 127.0.0.1:20183)
  run 'region transfer-leader .+' "(REGION|4)=$region" STORE=1
  run 'add-peer 4 5' "4 5=$region $fourth"
  run 'remove-peer 4 1' "4=$region"
  run 'add-peer REGION STORE' "REGION=$region" STORE=1
  run 'remove-peer REGION STORE' "REGION=$region" STORE=2
  run 'move-peer .+' "REGION=$region" "FROM=$fourth" TO=2
  run 'region operator .+' "(ID|REGION|4)=$region"
  UNTIL='printed REGION' each start_and_stop 'operators --watch'
  for ids in '12 15' '44 48'; do
    run 'region split KEY'
    run "region merge $ids" "$ids=$(region_of A) $(region_of z)"
  done
  run 'store remove 3'
  run 'store cancel-removal 3'
  run 'store remove ID' ID=3
  run 'store keep ID' ID=3
  store 5
  run 'scheduler set .+ .+' NAME=replicas-at-a-time VALUE=2
  BEFORE='tinykv-ctl scheduler set exact-raw-splits on' run 'region split session:5'
}

# After a crash, the scheduler would wait before it allows a forced removal.
lose() { kill "${stores[$1]}" && wait "${stores[$1]}"; }

# A store can be removed only once. Sets LOST to the id of a new, stopped one.
lose_another() {
  export LOST
  rm -rf data/store-4 && store 4 && LOST=$(id_of 127.0.0.1:20183) &&
    await "tinykv-ctl --json store show $LOST | jq -e '.seconds_since_heartbeat'" && lose 4
}

scenario_lost_stores() {
  cluster 3
  lose 2
  lose 3
  run 'store remove [23] --force --accept-loss'
  await serves
}

scenario_deploy() {
  local name
  export TINYKV_SCHEDULER=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
  for name in s1 s2 s3; do UNTIL="is_member $name" each start "--name $name .*data/scheduler .*" "data/=$name/"; done
  sed -n '/^ *\[server\]/,/endpoints/p' "$SOURCES/a00e504a/docs/operate/deploy.md" >store.toml
  UNTIL='id_of 10.0.0.1:20180' each start 'store.toml --open-network'
  UNTIL='id_of 127.0.0.1:20180' each start 'server … --scheduler .*'
  store 3
  await serves
  await tinykv-ctl health
  run '--scheduler 10[^ ]+ (status|.* list|scheduler operators)'
  each await 'member can-stop s2'
  # On a busy machine another member may win the election, and the command says to try again.
  each await 'scheduler transfer-leader s3'
  lose 3
  run '10.0.0.1:2379 store remove 3 --force'
  BEFORE=lose_another run 'ctl store remove (3 --force|ID --force.*)' "(3|ID)=\$LOST"
  run 'member remove s2'
}

# A deployment with TLS, from the configuration files of e74a79e8's manual.
scenario_configured() {
  local page=$SOURCES/e74a79e8/docs/operate/deploy.md
  tinykv-ctl certificates certs --host 10.0.0.1 --host 10.0.0.2
  export TINYKV_SCHEDULER=10.0.0.1:2379 TINYKV_CA_PATH=certs/ca.pem
  export TINYKV_CERT_PATH=certs/operator.pem TINYKV_KEY_PATH=certs/operator-key.pem
  sed -n '/^ *name = "s1"/,/key-path/p' "$page" >scheduler.toml
  sed -n '/^ *\[server\]/,/key-path/p' "$page" >store.toml
  UNTIL='is_member s1' each start_and_stop 'scheduler.toml --data-dir data/scheduler-new'
  UNTIL='is_member s1' each start '--config scheduler.toml'
  sed -i 's/"s1"/"s2"/; s/10.0.0.1/10.0.0.2/; s,data/,s2/,' scheduler.toml
  UNTIL='is_member s2' each start 'scheduler.toml --join .*'
  UNTIL='id_of 10.0.0.1:20180' each start 'server --config store.toml'
}

scenario_join() {
  export TINYKV_SCHEDULER=10.0.0.1:2379
  UNTIL='is_member s1' each start '--name s1 .*scheduler-new .*'
  # That manual requires this flag, or certificates, for every address but the loopback.
  UNTIL='is_member second' each start '--name second .*' 'second=second --open-network'
  run 'member remove second'
}

scenario_recovery() {
  local name
  cluster 3
  tinykv-ctl keyspace create DEFAULT --id 0
  for name in shop logs blog; do tinykv-ctl keyspace create "$name"; done
  stop "$scheduler"
  stop "${stores[3]}"
  BEFORE='rm -rf data/scheduler-new' run 'recover .*:20180 .*' 10.0.0.1=127.0.0.1 10.0.0.2:20180=127.0.0.1:20181
  stop "${stores[1]}"
  stop "${stores[2]}"
  rm -r data/scheduler
  run 'recover --data-dir (data/scheduler|NEW) .*' 'STORE=data/store-?'
  ln -s data .cluster
  ln -s store-1 data/store
  run '(raft (state|log)|(aside|quarantine) list) --data .*' "(ID|2)=$region"
  UNTIL='listens 127.0.0.1:2379' each start 'scheduler-new …'
  store 1
  store 2
  await serves
  run 'keyspace restore (0 DEFAULT|.+ --config .+)'
  run 'keyspace restore 1 shop' '1 shop=3 blog'
}

scenario_tls() {
  local directory
  run 'certificates [^ ]+( --host .*)?' 'kv-2.example=kv-2.example --host 127.0.0.1' '10.0.0.3=127.0.0.1'
  run 'certificates .* --keyspace shop'
  for directory in certs FOLDER; do
    UNTIL='listens 127.0.0.1:2379' each start "$directory/scheduler-key.pem" \
      "tinykv-scheduler=& --data-dir $directory.scheduler --max-replicas 1"
    scheduler=$pid
    UNTIL='listens 127.0.0.1:20160' each start "$directory/store-key.pem" "tinykv-server=& --data-dir $directory.store"
    TINYKV_CA_PATH=$directory/ca.pem TINYKV_CERT_PATH=$directory/client.pem TINYKV_KEY_PATH=$directory/client-key.pem \
      await serves
    run "$directory/operator-key.pem( status)?" 10.0.0.1=127.0.0.1 'pem$=pem status'
    stop "$pid"
    stop "$scheduler"
  done
}

scenario_start() {
  printf '[storage]\ndata-dir = "data/store"\n' >store.toml
  echo 'name = "s1"' >scheduler.toml
  run '--print-config( \| grep .+)?'
  UNTIL='listens 127.0.0.1:20160' each start_and_stop '--standalone .*'
  UNTIL='listens 127.0.0.1:2379' each start_and_stop 'scheduler (--manual|--location-labels .+)'
  UNTIL='listens 127.0.0.1:2379' each start '--max-replicas 3'
  scheduler=$pid
  UNTIL='id_of 127.0.0.1:20180' each start_and_stop 'server --addr .*'
  UNTIL='printed "waiting for more stores"' each start_and_stop 'server (…|--labels .+)' 'server=& --data-dir data/store-1'
  stop "$scheduler"
  UNTIL='printed "is ready"' each start 'tinykv up( .* --port 12379)?'
  UNTIL='printed scheduler_pid' each start 'tinykv up .* --port 0 .*' 'dir /tmp/shop-test=dir shop-test'
  run 'tinykv up .* --restart-store .*' 'dir /tmp/shop-test=dir shop-test'
}

"scenario_$1"
