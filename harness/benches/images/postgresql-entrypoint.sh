#!/usr/bin/env bash
# The entrypoint of the benchmark's PostgreSQL image. It takes the same steps as that of the official image, with the same tools and
# variables, so it asks the same of the container around it.
set -o errexit -o pipefail

readonly SOCKETS=/var/run/postgresql SCRIPTS=/docker-entrypoint-initdb.d

main() {
  [[ $1 != -* ]] || set -- postgres "$@"
  if starts_server "$@"; then
    setting POSTGRES_USER postgres
    setting POSTGRES_DB "$POSTGRES_USER"
    setting POSTGRES_PASSWORD
    setting POSTGRES_INITDB_ARGS
    make_folders
    if is_root; then exec gosu postgres "${BASH_SOURCE[0]}" "$@"; fi
    if [[ -s $PGDATA/PG_VERSION ]]; then
      echo "entrypoint: $PGDATA has a database"
    else
      first_start "${@:2}"
      echo "entrypoint: created a database in $PGDATA"
    fi
  fi
  exec "$@"
}

starts_server() {
  local word
  for word in "${@:2}"; do
    [[ ! $word =~ ^(-[?V]|--(help|version|describe-config))$ ]] || return 1
  done
  [[ $1 == postgres ]]
}

is_root() { (($(id -u) == 0)); }

fail() {
  echo "entrypoint: $1" >&2
  exit 1
}

# setting NAME [DEFAULT]: the value may also be in the file that NAME_FILE names.
setting() {
  local -n value=$1 file=$1_FILE
  if [[ $file ]]; then
    [[ ! $value ]] || fail "set either $1 or $1_FILE"
    value=$(<"$file")
  fi
  export "$1=${value:-$2}"
  unset "$1_FILE"
}

make_folders() {
  local private=("$PGDATA" ${POSTGRES_INITDB_WALDIR:+"$POSTGRES_INITDB_WALDIR"})
  mkdir -p "${private[@]}"
  # Another user may own them already.
  chmod 00700 "${private[@]}" || true
  { mkdir -p "$SOCKETS" && chmod 03775 "$SOCKETS"; } || true
  if is_root; then find "${private[@]}" "$SOCKETS" -not -user postgres -exec chown postgres {} +; fi
}

# The arguments are those of the server.
first_start() {
  if [[ $POSTGRES_HOST_AUTH_METHOD == trust ]]; then
    echo "entrypoint: every client may connect without a password" >&2
  elif [[ ! $POSTGRES_PASSWORD ]]; then
    fail "a new database needs POSTGRES_PASSWORD, or POSTGRES_HOST_AUTH_METHOD=trust"
  fi
  refuse_misplaced_data
  # If the scripts are unreadable, fail before there is half a database.
  ls "$SCRIPTS" >/dev/null
  (create_cluster)
  local method
  method=$(postgres -C password_encryption "$@")
  echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-$method}" >>"$PGDATA/pg_hba.conf"

  # This server has only a Unix socket, so no client sees the database before the scripts have run.
  local -x PGPASSWORD=${PGPASSWORD:-$POSTGRES_PASSWORD} PGUSER=${PGUSER:-$POSTGRES_USER}
  NOTIFY_SOCKET='' pg_ctl start --wait --options="${*@Q} --listen_addresses= --port=${PGPORT:-5432}"
  sql --dbname=postgres --variable=name="$POSTGRES_DB" <<<"
    SELECT format('CREATE DATABASE %I', :'name') WHERE :'name' NOT IN (SELECT datname FROM pg_database) \\gexec"
  local script
  for script in "$SCRIPTS"/*; do run_script "$script"; done
  pg_ctl stop --wait --mode=fast
}

# Where each major version has its own folder, data in another place means an upgrade without pg_upgrade.
refuse_misplaced_data() {
  local home=/var/lib/postgresql marker
  [[ $PGDATA == "$home/$PG_MAJOR/docker" ]] || return 0
  for marker in "$home"/{.,data,*/docker}/PG_VERSION; do
    [[ ! -s $marker ]] || fail "${marker%/*} has a database, but PGDATA is $PGDATA"
  done
  if mountpoint --quiet "$home/data"; then fail "$home/data is a volume, but PGDATA is $PGDATA"; fi
}

# Runs in a subshell, because it may change the environment.
create_cluster() {
  # initdb refuses a user without a name.
  if ! getent passwd "$(id -u)" >/dev/null; then
    accounts=$(mktemp --directory)
    trap 'rm -r "$accounts"' EXIT
    echo "postgres:x:$(id -u):$(id -g)::$PGDATA:/bin/sh" >"$accounts/passwd"
    echo "postgres:x:$(id -g):" >"$accounts/group"
    export LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD=$accounts/passwd NSS_WRAPPER_GROUP=$accounts/group
  fi
  local -a options="($POSTGRES_INITDB_ARGS)"
  # The password comes through /dev/fd.
  initdb --username="$POSTGRES_USER" --pwfile=<(cat <<<"$POSTGRES_PASSWORD") \
    ${POSTGRES_INITDB_WALDIR:+"--waldir=$POSTGRES_INITDB_WALDIR"} "${options[@]}"
}

sql() {
  env --unset=PGHOST --unset=PGHOSTADDR \
    psql -Xw --variable=ON_ERROR_STOP=1 --username="$POSTGRES_USER" --dbname="$POSTGRES_DB" "$@"
}

run_script() {
  local -A unpack=([gz]=gzip [xz]=xz [zst]=zstd)
  # shellcheck source=/dev/null
  case $1 in
    *.sql) sql --file="$1" ;;
    *.sql.gz | *.sql.xz | *.sql.zst) "${unpack[${1##*.}]}" --decompress <"$1" | sql ;;
    *.sh) if [[ -x $1 ]]; then "$1"; else source "$1"; fi ;;
    *) return 0 ;;
  esac
  echo "entrypoint: ran $1"
}

# Another script may source this one for its functions.
if [[ ${BASH_SOURCE[0]} == "$0" ]]; then main "$@"; fi
