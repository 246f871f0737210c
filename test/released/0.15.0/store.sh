#!/bin/sh
# Applies a named manifest from a git checkout, and then an uncommitted edit. The records name the version of each file.
# config/test.key protects only these test values.
set -eu
. "$(dirname "$0")/checkout.sh"
raftline apply --yes --strict
echo 'greeting: hotfix' >old.yaml
raftline apply --yes

# An import leaves outlines.
printf 'zone: "1.10"\nworkers: 4\nhosts: [b, a]\nlimits: {}\nproxy: null\n' | raftline import --format yaml --prefix /imported/
