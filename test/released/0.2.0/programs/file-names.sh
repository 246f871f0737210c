#!/bin/sh
# Imports exports from files that are named like configuration files.
set -e
cd "$(mktemp -d)"
raftline set /names/db postgres --quiet
raftline export /names/ > one
raftline set /names/port 5432 --quiet
raftline export /names/ > two
echo '[{"key":"/names/db","flags":0,"value":"cGc="}]' > consul
echo '{"header":{"revision":3},"kvs":[{"key":"L25hbWVzL2Ri","value":"cGc="}],"count":1}' > etcd
for pair in two:x.properties two:prod.env one:.env one:x.yaml two:x.yml consul:x.ini etcd:x.toml; do
  cp "${pair%:*}" "${pair#*:}"
  raftline remove /names/ --prefix --quiet
  raftline import "${pair#*:}"
  raftline export /names/
done
raftline remove /names/ --prefix --quiet
