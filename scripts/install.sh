#!/usr/bin/env bash
# `make install` and `make uninstall`. Neither touches configuration or data.
#
#   [PREFIX=/usr/local] [DESTDIR=] scripts/install.sh install|uninstall
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

umask 022
prefix=${PREFIX:-/usr/local}
# Some shells do not expand the tilde in `make install PREFIX=~/.local`.
prefix=${prefix/#\~\//$HOME/}
[[ $prefix == /* ]] || die "PREFIX must be an absolute path, not $prefix"
prefix=${prefix%/}
root=${DESTDIR:-}$prefix
# The list of the installed files, relative to the prefix.
readonly RECORD=share/tinykv/installed-files

# Runs a command as the user who called sudo, who has the toolchain and owns the target directory.
as_builder() {
  if [[ $(id -u) == 0 && ${SUDO_USER:-root} != root ]]; then
    sudo -u "$SUDO_USER" -H env "TINYKV_PROGRAMS=${TINYKV_PROGRAMS:-}" "$@"
  else
    "$@"
  fi
}

remove_recorded() {
  local file directory
  while IFS= read -r file; do rm -f "$root/$file"; done <"$root/$RECORD"
  rm "$root/$RECORD"
  for directory in "$root/share/tinykv" "$root/share/doc/tinykv"; do
    if [[ -d $directory ]]; then find "$directory" -type d -empty -delete; fi
  done
}

install_files() {
  local stage file unit escaped=${prefix// /\\x20}
  if ! mkdir -p "$root/bin" || [[ ! -w $root/bin ]]; then
    die "cannot write to $root; use sudo, or another prefix, as in: make install PREFIX=~/.local"
  fi
  as_builder bash scripts/stage.sh
  # shellcheck disable=SC2016 # for the inner shell
  stage=$(as_builder bash -c 'source scripts/lib.sh && PATH=$HOME/.cargo/bin:$PATH target_folder')/stage
  # An earlier version may have files that this one lacks.
  if [[ -f $root/$RECORD ]]; then remove_recorded; fi
  mkdir -p "$(dirname "$root/$RECORD")"
  find "$stage" -type f -printf '%P\n' | sort >"$root/$RECORD"
  while IFS= read -r file; do
    install -D -m "$(stat -c %a "$stage/$file")" "$stage/$file" "$root/$file"
    if [[ $file == *.service ]]; then
      unit=$(<"$root/$file")
      # The prefix in systemd's notation.
      printf '%s\n' "${unit/\/usr\/local\//"${escaped//%/%%}/"}" >"$root/$file"
    fi
  done <"$root/$RECORD"
  say "installed $(sed -n 's|^bin/||p' "$root/$RECORD" | paste -sd ' ') into $root/bin"
}

case ${1:-} in
  install) install_files ;;
  uninstall)
    [[ -f $root/$RECORD ]] || die "make install has installed nothing in $root; pass the same PREFIX and DESTDIR as then"
    remove_recorded
    say "removed the programs from $root; configuration and data were kept"
    ;;
  *) die "usage: $0 install|uninstall" ;;
esac
