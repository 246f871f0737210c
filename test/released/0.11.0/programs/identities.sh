#!/bin/sh
# Reads two layers whose secrets are encrypted for different keys.
set -eu
cd "$(mktemp -d)"
for team in db mail; do
  raftline policy set "/identities/$team/" --encrypt '*password' --recipient "$(raftline secrets keygen $team.key)" --quiet
  raftline set "/identities/$team/$team-password" "secret of $team" --quiet
done
raftline env /identities/db/ /identities/mail/ --identity db.key --identity mail.key --json
raftline remove /identities/ --prefix --quiet
raftline policy remove /identities/db/ --quiet
raftline policy remove /identities/mail/ --quiet
