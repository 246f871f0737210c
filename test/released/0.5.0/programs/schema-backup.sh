#!/bin/sh
# Backs up a store with a schema. `raftline backup` of 0.5.0 rejects a first line whose format is above 8.
set -eu
cd "$(mktemp -d)"
echo '{"properties":{"size":{"type":"integer"}}}' >schema.json
raftline policy set /saved/ --schema schema.json --quiet
raftline set /saved/size 20 --quiet
raftline backup all.ndjson --quiet
raftline backup --check all.ndjson --quiet
head -n 1 all.ndjson | grep -o '"format":[0-9]*'
raftline export /saved/ --from all.ndjson --quiet
raftline policy remove /saved/ --quiet
raftline remove /saved/ --prefix
