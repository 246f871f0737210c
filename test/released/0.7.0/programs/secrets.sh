#!/bin/sh
# Encrypts passwords, reads them with an identity, promotes around them, and rotates the key.
set -eu
cd "$(mktemp -d)"
old=$(raftline secrets keygen old.key)
new=$(raftline secrets keygen new.key)
for prefix in /vault/staging/ /vault/production/; do
  raftline policy set "$prefix" --encrypt 'password,*/password' --recipient "$old" --pinned db/host --quiet
done
printf 'db:\n  host: pg\n  password: hunter2\nusers:\n  - {name: ann, password: "1234"}\nsize: 1\n' >values.yaml
raftline import values.yaml --prefix /vault/staging/ --exact --quiet
raftline get /vault/staging/db/password | head -n 1
raftline get /vault/staging/db/password --identity old.key
raftline get /vault/staging/db/password --identity new.key || echo "get: $?"
raftline export /vault/staging/ --format yaml
raftline export /vault/staging/ --format json --identity old.key --reveal
raftline import values.yaml --prefix /vault/staging/ --compare --identity old.key

raftline set /vault/production/db/host pg.production --quiet
raftline set /vault/production/db/password s3cret --quiet
raftline promote /vault/staging/ /vault/production/ --yes --quiet >/dev/null
raftline env /vault/production/ --identity old.key
raftline promote /vault/staging/ /vault/production/ --include-encrypted --identity old.key --yes --quiet >/dev/null
raftline render /vault/production/ --format yaml --identity old.key

raftline policy set /vault/production/ --recipient "$new" --quiet
raftline secrets rotate /vault/production/ --identity old.key >/dev/null
raftline get /vault/production/db/password --identity new.key

# The file's blank password replaces the stored one.
printf 'db:\n  password: ""\n' >blank.yaml
raftline import blank.yaml --prefix /vault/production/ --quiet
raftline env /vault/production/db/ --identity new.key --json
raftline policy remove /vault/staging/ --quiet
raftline policy remove /vault/production/ --quiet
raftline remove /vault/ --prefix
