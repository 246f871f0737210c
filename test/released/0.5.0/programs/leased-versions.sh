#!/bin/sh
# Reads the past of a key with a TTL after the history was compacted.
set -eu
raftline policy set /agents/ --keep-versions 5 --quiet
# Later versions keep leased keys only on request. Version 0.5.0 always does, and rejects the flag.
raftline policy set /agents/ --keep-leased --quiet 2>/dev/null || true
raftline set /agents/limit 3 --quiet
raftline set /agents/a starting --ttl 600 --quiet
raftline set /agents/a ready --ttl 600 --quiet
first=$(raftline history /agents/a | tail -n 2 | head -n 1 | cut -f 1)
echo "{\"op\":\"compact\",\"rev\":$((first + 1))}" | raftline repl >/dev/null
raftline history /agents/a | cut -f 2-
raftline get /agents/a --rev "$first"
raftline policy remove /agents/ --quiet
raftline remove /agents/ --prefix
