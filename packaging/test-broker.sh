#!/bin/sh
# Runs the disposable broker of the wheel and of the npm package: test-broker.sh PROGRAM FOLDER [FLAG...]
#
# It must lead a process group. When its standard input closes, as it does even if the test runner is killed, the broker
# is killed and its folder deleted.
program=$1
folder=$2
shift 2

exec 3<&0
{
  read -r _ <&3
  kill -s KILL $$
  rm -rf "$folder"
} > /dev/null 2>&1 &

# The caller's variables may configure another broker. The flags that follow take precedence.
exec env -i "$program" serve --data "$folder/data" --set listeners=PLAINTEXT://127.0.0.1:0 --set http.listeners=127.0.0.1:0 \
  --set metrics.listener= --set num.shards=1 --set log.flush=page-cache --set log.write.ahead.bytes=0 \
  --set log.disk.min.free.bytes=16777216 --set offsets.topic.num.partitions=1 --set transaction.state.log.num.partitions=1 \
  "$@" --set log.format=json --set log.level=info < /dev/null >> "$folder/broker.log" 2>&1
