#!/bin/sh
# publish.sh NAME ADDRESS PORT: publishes to two topics, one message at a time.
name=$1 address=$2 port=$3

# publish TOPIC ID. It must succeed only once the broker has acknowledged the message.
publish() {
  timeout 5 mosquitto_pub -h "$address" -p "$port" -i "$name" -q 1 -t "$1" -m "$2"
}

# The time of the start keeps ids unique after a restart.
start=$(date +%s%3N)
count=0
while true; do
  for topic in orders news; do
    count=$((count + 1))
    id=$name-$start-$count
    echo "sent $id on $topic"
    until publish "$topic" "$id"; do sleep 0.1; done
    echo "confirmed $id"
    sleep 0.05
  done
done
