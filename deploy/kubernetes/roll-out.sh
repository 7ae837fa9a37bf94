#!/usr/bin/env bash
# Runs a command that changes the members' pods, and then replaces them one at a time, the schedulers first.
#
#   roll-out.sh NAMESPACE COMMAND...   for example: kubectl -n tinykv apply --kustomize deploy/kubernetes
#   roll-out.sh NAMESPACE              continues an interrupted rollout
#
# Kubernetes' own rollout replaces a ready pod even while one with a lower number is down. So both StatefulSets have the
# update strategy OnDelete while this script runs, and keep it if the script is interrupted.
set -euo pipefail

if (($# == 0)) || [[ $1 == -* || $1 == kubectl ]]; then
  echo "usage: $0 NAMESPACE [COMMAND...]" >&2
  exit 2
fi
namespace=$1
shift

kube() { kubectl --namespace "$namespace" "$@"; }
field() { kube get "$1" --output "jsonpath={$2}"; }
set_strategy() {
  kube patch "statefulset/tinykv-$1" --type merge --patch "spec: {updateStrategy: {type: $2, rollingUpdate: null}}"
}
# A guard has the schedulers' addresses, and the certificates.
control() { kube exec "deployment/tinykv-$1-guard" -- tinykv-ctl "${@:2}"; }

can_stop() {
  local component=$1 pod=$2 stores ids
  if [[ $component == scheduler ]]; then
    control scheduler scheduler member can-stop "$pod"
  else
    stores=$(control store store list) || return
    # Without an id, the command requires that any store can stop.
    mapfile -t ids < <(awk -v host="$pod." 'index($3, host) == 1 { print $1 }' <<<"$stores")
    control store store can-stop "${ids[@]}"
  fi
}

is_ready() { [[ $(field "pod/$1" '.status.conditions[?(@.type=="Ready")].status') == True ]]; }

replace_pods() {
  local component=$1 statefulset=statefulset/tinykv-$1 generation replicas revision outdated ready pod
  generation=$(field "$statefulset" .metadata.generation)
  kube wait "$statefulset" --for="jsonpath={.status.observedGeneration}=$generation" --timeout=5m >/dev/null
  replicas=$(field "$statefulset" .spec.replicas)
  revision=$(field "$statefulset" .status.updateRevision)
  local selector="app.kubernetes.io/name=tinykv,app.kubernetes.io/component=$component"
  while true; do
    outdated=$(kube get pods --selector "$selector,controller-revision-hash!=$revision" --output name)
    ready=$(field "$statefulset" .status.availableReplicas)
    if [[ -z $outdated && $ready == "$replicas" ]]; then return; fi
    if [[ $ready != "$replicas" ]]; then echo "waiting: ${ready:-0} of $replicas ${component}s are available"; fi
    for pod in ${outdated//pod\//}; do
      # The change may be what an unready pod needs, so that one does not wait for the others.
      if [[ $ready != "$replicas" ]] && is_ready "$pod"; then continue; fi
      if can_stop "$component" "$pod"; then
        kube delete pod "$pod"
        break
      fi
    done
    sleep 3
  done
}

for component in scheduler store; do set_strategy "$component" OnDelete; done
"$@"
for component in scheduler store; do replace_pods "$component"; done
for component in scheduler store; do set_strategy "$component" RollingUpdate; done
echo "every member runs the current revision"
