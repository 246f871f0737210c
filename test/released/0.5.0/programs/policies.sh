#!/bin/sh
# Protects a prefix with a policy, promotes staging to it, and rolls a mistake back.
set -eu
schema=$(mktemp)
trap 'rm -f "$schema"' EXIT
echo '{"properties":{"size":{"type":"integer","maximum":500}}}' >"$schema"
raftline policy set /live/ --keep-versions 5 --schema "$schema" --sensitive password --quiet
raftline set /draft/size 20 --quiet
raftline set /draft/password hunter2 --quiet
raftline set /draft/db/host db.draft --quiet
raftline diff /live/ /draft/ || echo "diff: $?"
raftline promote /draft/ /live/ --exclude 'db/*' --dry-run
raftline promote /draft/ /live/ --exclude 'db/*' --yes --quiet -m 'first release' >/dev/null
good=$(raftline history /live/size | tail -n 1 | cut -f 1)
raftline set /live/size 5O --quiet || echo "set: $?"
raftline set /live/size 500 --quiet -m 'raise it'
raftline rollback /live/ --rev "$good" --yes --quiet >/dev/null
raftline history /live/size | tail -n 2 | cut -f 2-
raftline policy remove /live/ --quiet
raftline remove /live/ --prefix
raftline remove /draft/ --prefix
