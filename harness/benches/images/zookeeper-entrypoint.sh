#!/bin/sh
# The entrypoint of the benchmark's ZooKeeper image. At the first start it turns variables into /conf/zoo.cfg, which is in no volume.
set -eu

if [ "$1" = java ] && [ "$(id -u)" = 0 ]; then
  chown -R zookeeper /conf /data /datalog
  exec gosu zookeeper "$0" "$@"
fi

if [ -e /conf/zoo.cfg ]; then
  echo "entrypoint: kept the configuration"
else
  # shellcheck disable=SC2086 # Each word is a line.
  printf '%s\n' dataDir=/data dataLogDir=/datalog ${ZOO_CFG_EXTRA-} ${ZOO_SERVERS-} >/conf/zoo.cfg
  echo "entrypoint: wrote the configuration"
fi
[ -e /data/myid ] || echo "${ZOO_MY_ID:-1}" >/data/myid
exec "$@"
