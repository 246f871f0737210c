#!/bin/sh
# Keeps a prefix as one document under a standard JSON Schema, and applies only a diff that was reviewed.
set -eu
cd "$(mktemp -d)"
cat >schema.json <<'END'
{
  "$schema": "https://json-schema.org/draft/2020-12/schema",
  "$defs": { "port": { "type": "integer", "minimum": 1, "maximum": 65535 } },
  "type": "object",
  "properties": {
    "db": {
      "type": "object",
      "required": ["host", "port"],
      "properties": { "host": { "type": "string" }, "port": { "$ref": "#/$defs/port" } }
    },
    "hosts": { "type": "array", "uniqueItems": true }
  }
}
END
raftline policy set /chart/ --schema schema.json --sensitive '*/password' --quiet
printf 'db:\n  host: pg\n  port: 5432\n  password: hunter2\nhosts: [a, b]\ndebug: false\n' >values.yaml
raftline import values.yaml --prefix /chart/ --quiet
raftline export /chart/ --format yaml
raftline export /chart/ --format json --reveal
raftline remove /chart/db/port --quiet || echo "remove: $?"
raftline set /chart/db/port 70000 --quiet || echo "set: $?"

# The masked value keeps the stored one.
raftline export /chart/ --format yaml | sed 's/5432/5433/' >values.yaml
raftline import values.yaml --prefix /chart/ --prune --dry-run 2>review.log
id=$(sed -n 's/.*--diff-id //p' review.log)
echo "$id"
raftline import values.yaml --prefix /chart/ --prune --diff-id 00000000000000000000000000000000 --quiet || echo "import: $?"
raftline import values.yaml --prefix /chart/ --prune --diff-id "$id" --quiet
raftline list /chart/ --values

good=$(raftline history /chart/db/port | tail -n 1 | cut -f 1)
raftline set /chart/debug true --quiet
raftline set /chart/db/host pg2 --quiet
raftline rollback /chart/ --rev "$good" --exclude 'db/*' --yes --quiet >/dev/null
raftline get /chart/debug
raftline get /chart/db/host
raftline policy remove /chart/ --quiet
raftline remove /chart/ --prefix
