#!/bin/sh
# Stores a binary value and a key with a TTL, and exports both.
set -eu
printf '\000\377\001' | raftline set /bytes/blob - --bytes --quiet
raftline set /bytes/text 'café' --quiet
raftline set /bytes/session me --ttl 600 --quiet
raftline export /bytes/ --base64 --quiet
raftline remove /bytes/ --prefix
