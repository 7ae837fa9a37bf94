#!/usr/bin/env bash
# Runs a command as root of a disposable machine. run.py provides the directories and the cgroups, and removes them.
#
#   sandbox.sh start ENGINES SHARED SCRATCH v1|v2 COMMAND ...
#
# The machine has its own root, PIDs and cgroup tree, and a network namespace with no link to any other. /sys and
# /proc/sys are read-only, so an engine changes no setting of the host. This guards against accidents, not attacks.
# The namespaces have no names: when this script's parent dies, the kernel ends their processes and drops their mounts.
set -euo pipefail
stage=$1 engines=$2 shared=$3 scratch=$4 cgroups=$5
root=$scratch/root

refuse() {
  echo "error: $1; use \`make test-deployments\`" >&2
  exit 1
}

namespaces() {
  readlink /proc/self/ns/{cgroup,ipc,mnt,net,uts}
}

# In the host's namespaces, the later stages would replace its mounts, its name and its root.
require_own_namespaces() {
  local current namespace
  [[ -n ${HOST_NAMESPACES:-} ]] || refuse "the stage '$stage' runs only after the stage 'start'"
  current=$(namespaces)
  while read -r namespace; do
    [[ $HOST_NAMESPACES != *"$namespace"* ]] || refuse "the namespace $namespace belongs to the host"
  done <<<"$current"
}

#   overlay NAME TARGET
overlay() {
  mkdir -p "$scratch/$1"/{upper,work} "$2"
  mount -t overlay -o "lowerdir=$engines/$1,upperdir=$scratch/$1/upper,workdir=$scratch/$1/work" overlay "$2"
}

#   attach DIRECTORY TARGET rw|ro
attach() {
  mkdir -p "$1" "$root$2"
  mount -o "bind,$3" "$1" "$root$2"
}

mount_cgroups() {
  local tree=$root/sys/fs/cgroup controllers controller
  if [[ $cgroups == v2 ]]; then
    mount -t cgroup2 none "$tree"
    # A group that passes its controllers on can hold no process.
    mkdir "$tree/init"
    echo 0 >"$tree/init/cgroup.procs"
    controllers=$(<"$tree/cgroup.controllers")
    for controller in $controllers; do echo "+$controller" >"$tree/cgroup.subtree_control"; done
  else
    mount -t tmpfs -o mode=755 none "$tree"
    awk -F: '$2 != "" && $2 !~ /^name=/ { print $2 }' /proc/self/cgroup | while read -r controllers; do
      mkdir "$tree/$controllers"
      mount -t cgroup -o "$controllers" none "$tree/$controllers"
    done
  fi
}

mount_devices() {
  mount -t tmpfs -o mode=755 none "$root/dev"
  cp -a /dev/{fd,full,null,random,stderr,stdin,stdout,tty,urandom,zero} "$root/dev"
  mkdir "$root"/dev/{pts,shm}
  mount -t devpts -o newinstance,ptmxmode=666 none "$root/dev/pts"
  ln -s pts/ptmx "$root/dev/ptmx"
}

[[ $scratch == "$shared.sandbox" && -f $scratch/cgroups ]] || refuse "'$scratch' is not the directory of a sandbox"

case $stage in
  start)
    while read -r group; do echo 0 >"$group/cgroup.procs"; done <"$scratch/cgroups"
    HOST_NAMESPACES=$(namespaces)
    export HOST_NAMESPACES
    exec setpriv --pdeathsig KILL unshare --cgroup --ipc --mount --net --uts bash "$0" mount "${@:2}"
    ;;
  mount)
    require_own_namespaces
    overlay node "$root"
    overlay machine "$root/machine"
    attach "$engines/conda" /opt/conda ro
    attach "$shared" /shared rw
    # The engines' own overlays cannot be stored on an overlay.
    for name in containerd docker kubelet volumes; do attach "$scratch/$name" "/var/lib/$name" rw; done
    mount -t tmpfs -o mode=755 none "$root/run"
    mount -t sysfs none "$root/sys"
    mount -o remount,bind,ro "$root/sys"
    mount_cgroups
    mount_devices
    exec unshare --pid --fork --kill-child bash "$0" init "${@:2}"
    ;;
  init)
    require_own_namespaces
    (($$ == 1)) || refuse "the stage 'init' must be the first process of its PID namespace"
    cd "$root"
    mount -t proc none proc
    mount -o bind,ro proc/sys proc/sys
    # These settings belong to the network namespace.
    mount --bind proc/sys/net proc/sys/net
    mount -o remount,bind,rw proc/sys/net
    pivot_root . mnt
    export PATH=/usr/sbin:/usr/bin:/shared/stage/bin:/opt/conda/bin
    umount --lazy /mnt
    mount --make-rshared /
    hostname node
    ip link set lo up
    echo '127.0.0.1 localhost node' | tee {,/machine}/etc/hosts >/dev/null
    echo 'nameserver 127.0.0.1' | tee {,/machine}/etc/resolv.conf >/dev/null
    cp -R /shared/tree /tree
    cd /tree
    exec env -i PATH="$PATH" HOME=/root LANG=C.UTF-8 tini -- "${@:6}"
    ;;
esac
