#!/bin/sh
# Deploys a file with blank passwords, keeping the stored secrets and the order of its names.
set -eu
cd "$(mktemp -d)"
raftline policy set /keep/ --encrypt '*password' --recipient "$(raftline secrets keygen app.key)" --quiet
cat >values.yaml <<'END'
zone: eu
db: { user: app, password: hunter2, host: pg }
users:
  - { name: bob, password: of-bob }
  - { name: ann, password: of-ann }
END
raftline import values.yaml --prefix /keep/ --exact --keep-order --quiet
raftline render /keep/ --format yaml --identity app.key

cat >values.yaml <<'END'
users:
  - { name: ann, password: "" }
  - { name: bob, admin: true, password: "" }
db: { password: "", host: pg2 }
имя: Привет
END
raftline import values.yaml --prefix /keep/ --exact --prune --keep-secrets --keep-order --quiet
raftline render /keep/ --format yaml --identity app.key

printf 'db.host=pg3\ndb.password=\n' >app.properties
raftline import app.properties --prefix /keep/ --keep-secrets --quiet
raftline export /keep/ --format json --identity app.key --reveal
raftline policy remove /keep/ --quiet
raftline remove /keep/ --prefix
