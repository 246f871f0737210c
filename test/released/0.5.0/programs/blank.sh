# Clears a banner by importing its name without a value, where the schema also allows null.
set -eu
cd "$(mktemp -d)"
echo '{"properties":{"banner":{"type":["string","null"]}}}' >schema.json
printf 'name: shop\nbanner:\n' >values.yaml
raftline policy set /blank/ --schema schema.json --quiet
raftline set /blank/banner sale --quiet
# Since 0.6.0 such a name is null by default, so this program needs an option where it exists.
option=$(raftline import --help | grep -o -m 1 -e --empty-strings || true)
raftline import values.yaml --prefix /blank/ --prune --quiet $option
raftline list /blank/ --values
raftline policy remove /blank/ --quiet
raftline remove /blank/ --prefix
rm -r "$PWD"
