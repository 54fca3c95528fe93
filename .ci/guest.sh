# shellcheck shell=bash disable=SC2154
# Builds a Debian guest for QEMU in the folder $root, with temporary files in $scratch.

# install_on_host PROGRAMS PACKAGES BACKPORTS: installs the packages unless all the programs are there. Each argument is a list.
install_on_host() {
  local mirror apt
  # shellcheck disable=SC2086
  type $1 cpio depmod >/dev/null 2>&1 && return
  apt-get update -q
  # Backports come from the host's own mirror, without a change to its sources.
  # shellcheck disable=SC2016
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Codename: bookworm' 'Origin: Debian' | sed -n 1p)
  printf 'deb %s %s main\n' "$mirror" bookworm "$mirror" bookworm-backports >"$scratch/backports.list"
  apt=(apt-get -qq -y --no-install-recommends -o Dir::Etc::SourceList="$scratch/backports.list" -o Dir::Etc::SourceParts=-)
  "${apt[@]}" update --no-list-cleanup
  # shellcheck disable=SC2086
  apt-get install -qq -y --no-install-recommends $2 cpio kmod
  # shellcheck disable=SC2086
  "${apt[@]}" install -t bookworm-backports $3
}

# unpack_guest ARCHITECTURE PACKAGE...: unpacks a shell and these packages, one of which is a kernel. That goes to $scratch/kernel.
unpack_guest() {
  local apt package
  # This apt has its own empty state, so it downloads every dependency and installs nothing on the host.
  mkdir -p "$scratch"/apt/{lists,archives}/partial "$root"/{dev,proc,sys,run,mnt}
  apt=(apt-get -qq -y -o APT::Architecture="$1" -o APT::Architectures="$1" -o APT::Sandbox::User=root
    -o Dir::State="$scratch/apt" -o Dir::State::status=/dev/null -o Dir::Cache="$scratch/apt")
  "${apt[@]}" update
  "${apt[@]}" install --download-only --no-install-recommends busybox dash coreutils util-linux "${@:2}"
  for package in "$scratch"/apt/archives/*.deb; do dpkg-deb --extract "$package" "$root"; done
  mv "$root"/boot/vmlinuz-* "$scratch/kernel"
  depmod --basedir "$root" "$(ls "$root/lib/modules")"
  rm -rf "$root"/usr/share/{doc,locale,man}
}

# Writes $scratch/initrd.
pack_guest() {
  (cd "$root" && find . | cpio --create --format newc --quiet) >"$scratch/initrd"
}
