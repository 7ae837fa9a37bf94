#!/usr/bin/env bash
# Draws the chart of the manual's performance page from the results of `make bench-etcd` and `make bench-txn`.
#
#   scripts/bench-chart.sh RESULTS CHART.svg
#
# RESULTS is the directory that both benchmarks were given as OUT.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

readonly RESULTS=$1 CHART=$2
for name in etcd txn; do
  [[ -f $RESULTS/$name.json ]] || die "$RESULTS/$name.json is missing; write it with: make bench-$name OUT=$RESULTS"
done

# A line for each operation with 1, 8 and 64 clients: its label, and the ratio, lowest and highest of each client.
# shellcheck disable=SC2016 # the variables are jq's
rows=$(jq -rs '
  add as $all
  | ["put", "get", "scan", "transaction", "hot-transaction", "batch-put", "large-transaction"][] as $operation
  | (1, 8, 64) as $clients
  | [$all[] | select(.operation == $operation and .clients == $clients)] as $row
  | select($row != [] and [$operation, $clients] != ["hot-transaction", 1])
  | ($operation | sub("hot-transaction"; "4 hot keys") | sub("large-transaction"; "large txn") | sub("-"; " ")) as $name
  | ["\"\($name)\\n\($clients) client\(if $clients == 1 then "" else "s" end)\""]
    + [("go", "rust", "own") as $client | first(($row[] | select(.client == $client)), {}) | .ratio, .lowest, .highest]
  | map(. // "NaN")
  | join(" ")' "$RESULTS/etcd.json" "$RESULTS/txn.json")
[[ -n $rows ]] || die "the results have no rows with 1 or 64 clients; run the benchmarks with CLIENTS=1,64"

chart=$(
  gnuplot <<GNUPLOT
\$rows << END
$rows
END
set terminal svg size 1000,380 font "sans-serif,13" background "white"
set title "Throughput relative to etcd (median and range)"
set key top right
set border 3
set bmargin 4
set style arrow 1 heads size screen 0.004,90 fixed linecolor "black"
set xtics nomirror scale 0
set ytics nomirror format "%g×"
set grid ytics
set yrange [0:*]
set offsets 0.5, 0.5, 0, 0
set boxwidth 0.26
set style fill solid noborder
array titles = ["official Go client", "official Rust client", "the project's Rust client"]
array colours = ["#0072b2", "#e69f00", "#009e73"]
plot for [i=1:3] \$rows using (\$0 + (i - 2) * 0.27):3*i-1 with boxes linecolor rgb colours[i] title titles[i], \
  for [i=1:3] \$rows using (\$0 + (i - 2) * 0.27):3*i:(0):(column(3*i+1) - column(3*i)) with vectors arrowstyle 1 notitle, \
  \$rows using 0:(NaN):xticlabels(1) notitle, \
  1 with lines dashtype 2 linecolor "black" title "etcd"
GNUPLOT
)
printf '%s\n' "$chart" >"$CHART"
say "wrote $CHART"
