#!/bin/sh
# Usage: produce.sh NAME HOST. Appends jobs to the Redis list `jobs`; replace that command with one for your queue.
# Each ID is unique, even across restarts.
life=$(date +%s%N)
number=0
while :; do
    number=$((number + 1))
    id="$1-$life-$number"
    echo "enqueuing $id"
    if timeout 2 redis-cli -e -h "$2" RPUSH jobs "$id" >/dev/null 2>&1; then
        echo "enqueued $id"
    fi
    sleep 0.1
done
