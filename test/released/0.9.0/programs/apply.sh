#!/bin/sh
# A team's use of apply with a manifest that has no name: what each step prints, stores and exits with.
set -eu
cd "$(mktemp -d)"
commit() { git add . && git -c user.name=test -c user.email=test@localhost -c commit.gpgsign=false commit -qm "$1"; }
step() { echo "== $1" && shift && { raftline "$@" || echo "status $?"; } | sed 's/revision [0-9]*/revision N/'; }
show() { raftline render /team/common/ /team/live/ --format yaml --identity "$1"; }
# The diff of a new policy has the random key, and so is not printed.
apply_quietly() { raftline apply --yes "$@" >/dev/null; }

git init -q
first=$(raftline secrets keygen first.key)
cat >raftline.yaml <<END
encrypt: ['*password']
layers:
  /team/common/: { file: common.yaml, partial: true }
  /team/live/: { file: live.yaml, base: /team/common/, recipients: [$first] }
  /team/old/: { file: old.env }
END
echo 'size: 20' >common.yaml
echo 'GREETING=Привет' >old.env
echo 'password: plain' >live.yaml
step 'a plain secret' apply --check
password=$(echo hunter2 | raftline secrets encrypt /team/live/password)
unmatched=$(echo s3cret | raftline secrets encrypt /team/live/unmatched)
printf 'password: %s\nunmatched: %s\n' "$password" "$unmatched" >live.yaml
commit first
apply_quietly
show first.key

echo 'size: 30' >common.yaml
commit second
step 'an edit' apply --yes -m 'pull request 12'
raftline set /team/common/size 40 --quiet
step 'a change in the store' apply --yes
step 'overwriting it' apply --yes --overwrite

git checkout -q HEAD~1
step 'an old checkout' apply --yes

second=$(raftline secrets keygen second.key)
git show HEAD:raftline.yaml | sed "s/$first/$second/; /team.old/d" >raftline.yaml
raftline secrets rotate --file raftline.yaml --identity first.key >/dev/null
apply_quietly
show second.key
step 'a layer that has left the manifest' env /team/old/

cd "$(mktemp -d)"
echo 'layers: { /team/common/: { file: other.json } }' >raftline.yaml
echo '{ "other": true }' >other.json
apply_quietly
step 'a second repository' render /team/common/ --format json

for layer in common live old; do raftline policy remove "/team/$layer/" --quiet; done
raftline remove /team/ --prefix
raftline remove /.raftline-apply/team/ --prefix --quiet
