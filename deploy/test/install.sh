# Installs the engines of `make test-deployments` into the user's cache. Sourced by scripts/setup.sh.
#
# This is the only step that downloads them. It starts none, and writes:
#   base.tar   a minimal Debian, in place of the image's base on Docker Hub
#   machine/   that Debian with systemd, on which the package is installed
#   node/      that machine with Docker, containerd and systemd-nspawn: the root of sandbox.sh
#   conda/     Kubernetes, Compose, and rclone as an S3 server
# shellcheck shell=bash

#   apt_in ROOT ARGUMENT ...
apt_in() {
  chroot "$1" env DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp apt-get -qq -y --no-install-recommends "${@:2}"
}

# The base image has a local package source, so that the Dockerfile's apt-get runs unchanged without a network.
write_base_image() {
  apt_in machine install --download-only ca-certificates curl libstdc++6
  mkdir machine/packages
  mv machine/var/cache/apt/archives/*.deb machine/packages
  (cd machine/packages && dpkg-scanpackages . >Packages)
  mv machine/etc/apt/sources.list .
  echo 'deb [trusted=yes] file:/packages ./' >machine/etc/apt/sources.list
  tar -C machine --exclude='./var/lib/apt/lists/*_*' --exclude='./var/cache/apt/*.bin' \
    --exclude='./usr/share/locale/*' -cf base.tar .
  mv sources.list machine/etc/apt
  rm -r machine/packages
}

write_roots() {
  # In a mount namespace, so that an interruption leaves nothing mounted.
  unshare --mount debootstrap --variant=minbase bookworm machine
  printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin machine/usr/sbin/policy-rc.d
  echo force-unsafe-io >machine/etc/dpkg/dpkg.cfg.d/unsafe-io
  apt_in machine clean
  apt_in machine update
  write_base_image
  apt_in machine install adduser ca-certificates curl dbus procps sudo systemd systemd-sysv
  apt_in machine clean
  cp -a machine node
  rm machine/usr/sbin/policy-rc.d
  apt_in node install containerd containernetworking-plugins docker.io iproute2 iptables python3 systemd-container tini
  apt_in node clean
}

install_engines() (
  local directory
  directory=$(engines_folder)
  umask 022
  mkdir -p "${directory%/*}"
  exec 9>"$directory.lock"
  flock 9
  if [[ -e $directory/complete ]]; then return; fi
  say "installing Docker, systemd and Kubernetes into $directory; the log is install.log there"
  rm -rf --one-file-system "$directory"
  # Private, because the roots have setuid programs that get no updates.
  mkdir -m 700 "$directory"
  cd "$directory" || exit
  write_roots >install.log
  create_conda_environment "$directory/conda" kubernetes-{server,node,client}=1.34 docker-compose coredns etcd \
    'rclone>=1.65' >>install.log
  touch complete
)
