#!/bin/sh
# Applies a named manifest from a git checkout. config/test.key protects only these test values.
set -eu
. "$(dirname "$0")/checkout.sh"
raftline apply --yes
