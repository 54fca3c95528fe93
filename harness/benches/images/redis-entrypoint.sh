#!/usr/bin/env bash
# The entrypoint of the benchmark's Redis image. It takes the same steps as that of the official image, with the same tools and
# variables, so it asks the same of the container around it.
set -o errexit
shopt -s nullglob

readonly AS_REDIS=(setpriv --reuid=redis --regid=redis --clear-groups)

main() {
  [[ $1 != -* && $1 != *.conf ]] || set -- redis-server "$@"
  local kind
  kind=$(kind_of "$@")
  if [[ $kind != tool && ! $SKIP_DROP_PRIVS && $(id -u) == 0 ]] && is_capable setuid && is_capable setgid; then
    [[ $SKIP_FIX_PERMS ]] || repair "$kind" "$2"
    local kept=-all
    # With this one, Redis can raise its limit of open files.
    if is_capable sys_resource; then kept+=,+sys_resource; fi
    exec "${AS_REDIS[@]}" --no-new-privs --{inh-caps,ambient-caps,bounding-set}="$kept" "$0" "$@"
  fi
  # Any other mask is somebody's choice.
  [[ $(umask) != 0022 ]] || umask 0077
  if [[ $kind == server ]]; then
    local module
    for module in /usr/local/lib/redis/modules/*.so; do
      if [[ -f $module && -s $module && -r $module && -x $module ]]; then
        set -- "$@" --loadmodule "$module"
      else
        echo "entrypoint: $module can't be loaded" >&2
      fi
    done
  fi
  exec "$@"
}

# Prints what a command starts: server, sentinel or tool.
kind_of() {
  case "$(basename "$(command -v "$1")") ${*:2} " in
    "redis-sentinel "* | "redis-server"*" --sentinel "*) echo sentinel ;;
    "redis-server "*) echo server ;;
    *) echo tool ;;
  esac
}

is_capable() { setpriv --dump | grep '^Capability bounding set' | grep --quiet --word-regexp "$1"; }

# repair KIND FIRST_ARGUMENT: gives the user redis its files, but only in folders that have nothing else.
repair() {
  local access=rw
  if [[ $1 == server ]]; then
    access=r
    if [[ $(find . -mindepth 1 -maxdepth 1 ! -name '*.rdb' ! -name appendonlydir) ]]; then
      echo "entrypoint: $PWD has foreign files, so it keeps its owner" >&2
    else
      find . -print0 | grant rw
    fi
  fi
  if [[ -f $2 && ! $(find "$(dirname "$2")" -mindepth 1 -maxdepth 1 ! -samefile "$2") ]]; then
    find "$(dirname "$2")" -print0 | grant "$access"
  fi
}

# grant r|rw: for the paths on stdin that lack this access.
grant() {
  local path
  while IFS= read -r -d '' path; do
    if ! "${AS_REDIS[@]}" test -r "$path" -a "-${1: -1}" "$path"; then
      { chown redis "$path" && chmod "u+$1X" "$path"; } || echo "entrypoint: redis may be unable to use $path" >&2
    fi
  done
}

main "$@"
