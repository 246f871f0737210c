# The key that a prefix names holds a title, beside a schema for the keys below it.
set -eu
cd "$(mktemp -d)"
echo '{"type":"object","properties":{"port":{"type":"integer"}}}' >schema.json
raftline policy set /titled/ --schema schema.json --quiet
raftline set /titled 'the shop' --quiet
raftline set /titled/port 80 --quiet
raftline set /titled/port eighty --quiet 2>/dev/null || echo "rejected: $?"
raftline get /titled
raftline policy remove /titled/ --quiet
raftline remove /titled --quiet
raftline remove /titled/port --quiet
rm -r "$PWD"
