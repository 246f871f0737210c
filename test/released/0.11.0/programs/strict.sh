#!/bin/sh
# With --strict, a branch cannot undo a fix that another branch has applied, until it has merged that fix.
set -eu
cd "$(mktemp -d)"
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1
export GIT_AUTHOR_NAME=test GIT_AUTHOR_EMAIL=test@localhost GIT_COMMITTER_NAME=test GIT_COMMITTER_EMAIL=test@localhost
commit() { git add . && git commit -qm "$1"; }
deploy() { raftline apply --strict --yes --quiet >/dev/null && echo "$1: applied" || echo "$1: status $?"; }
git init -q -b main
printf 'name: strict\nlayers:\n  /strict/: { file: app.yaml }\n' >raftline.yaml
echo 'pageSize: 20' >app.yaml
commit first
raftline apply --overwrite --yes --quiet >/dev/null

git checkout -qb fix
echo 'pageSize: 10' >app.yaml
commit fix
deploy 'the fix'

git checkout -q main
echo 'notes' >README
commit notes
deploy 'main without the fix'
raftline get /strict/pageSize

git merge -q --no-edit fix >/dev/null
echo 'pageSize: 30' >app.yaml
commit larger
deploy 'main with the fix'
raftline get /strict/pageSize
