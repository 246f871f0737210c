#!/bin/sh
# Continues the work of store.sh: the recorded tokens decrypt, and the records tell an edit from a change in the store.
set -eu
config="$(dirname "$0")/config"
cd "$(mktemp -d)"
cp "$config"/* .
raftline render /shop/common/ /shop/production/ --format yaml --identity test.key
raftline render /mail/ --format properties --identity test.key
raftline render /users/ --format json --identity test.key
before=$(raftline get /.raftline-apply/users/record --json)
raftline apply /mail/ /users/ --yes
test "$before" = "$(raftline get /.raftline-apply/users/record --json)"

raftline apply --yes || echo "a token outside the patterns: $?"
sed "s|base: /shop/common/|&\\
    encrypt: ['*password', mailToken]|" "$config/raftline.yaml" >raftline.yaml
raftline apply --yes --quiet

sed 's/host: pg/host: pg2/' "$config/production.yaml" >production.yaml
raftline apply --yes
raftline set /mail/smtp/host emergency --quiet
raftline apply --yes || echo "a change in the store: $?"
raftline get /mail/smtp/host
