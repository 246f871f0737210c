#!/bin/sh
# Puts the layers of config/ and their records into the recorded data. config/test.key protects only these test values.
set -eu
raftline apply --file "$(dirname "$0")/config/raftline.yaml" --yes
