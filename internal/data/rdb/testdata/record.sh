#!/bin/sh
# Lets a server run the commands in some files, and save its data. For example:
#
#   ./record.sh redis-server redis-7.0.rdb 6.txt 7.txt
#
# Each file of commands is named after the first version of Redis that has them. The keys and fields
# that last for two seconds are in the RDB file, and have expired for whoever reads it.
set -eu
server=$1 result=$2
shift 2
dir=$(mktemp -d)
"$server" --port 0 --unixsocket "$dir/socket" --dir "$dir" --save "" --list-max-ziplist-size 5 \
	--list-compress-depth 1 --stream-node-max-entries 3 --maxmemory-policy "${POLICY:-noeviction}" >"$dir/log" &
trap 'kill $!; wait; rm -r "$dir"' EXIT
until redis-cli -s "$dir/socket" PING >/dev/null 2>&1; do sleep 0.1; done
for commands; do
	redis-cli -s "$dir/socket" <"$commands" | grep ERR && exit 1
done
redis-cli -s "$dir/socket" SAVE
cp "$dir/dump.rdb" "$result"
