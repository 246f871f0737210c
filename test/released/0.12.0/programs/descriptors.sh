#!/bin/sh
# Wrapped commands and hooks get the descriptors that raftline has inherited.
set -eu
cd "$(mktemp -d)"
echo 'from descriptor 3' >input
raftline set /descriptors/name server --quiet
raftline env /descriptors/ -- sh -c 'cat <&3' 3<input
raftline lock descriptors -- sh -c 'cat <&3' 3<input
raftline render /descriptors/ --out app.json --quiet --check 'cat <&3' --then 'echo reloaded >&4' 3<input 4>log
cat log
