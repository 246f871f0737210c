# A name without a value is null where the schema allows that, so --prune removes its key.
set -eu
cd "$(mktemp -d)"
echo '{"properties":{"banner":{"type":["string","null"]}}}' >schema.json
printf 'name: shop\nbanner:\n' >values.yaml
raftline policy set /blank/ --schema schema.json --quiet
raftline set /blank/banner sale --quiet
raftline import values.yaml --prefix /blank/ --prune --quiet
raftline list /blank/ --values
raftline policy remove /blank/ --quiet
raftline remove /blank/ --prefix
rm -r "$PWD"
