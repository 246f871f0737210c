#!/bin/sh
# Reads two layers as environment variables, and saves them in a cache file.
set -eu
cd "$(mktemp -d)"
raftline set /base/db/host pg --quiet
raftline set /base/size 30 --quiet
raftline set /trial/size 50 --quiet
raftline env /base/ /trial/ --format dotenv --cache-file env.cache
test -s env.cache
raftline remove /base/ --prefix
raftline remove /trial/ --prefix
