# Typical etcdctl usage. `npm run compat -- etcdctl` runs this against etcd and raftline, and compares the output.
# ETCDCTL_ENDPOINTS is the server, and DIR is a scratch directory.
exec 2>&1

# Shows a command, and then its output and status. Some commands would wait for ever.
run() {
  echo "\$ etcdctl $*"
  timeout 20 etcdctl "$@" || echo "status $?"
}
# Waits until a file has a line with this text.
await() {
  tries=0
  until grep -qs -- "$2" "$1"; do
    tries=$((tries + 1))
    [ $tries -lt 100 ] || { echo "no $2 within 10 s"; return; }
    sleep 0.1
  done
}

run put /app/db postgres
run put /app/db pg --prev-kv
run put /app/name 'Grüße 🚀'
run put plain 'without a slash'
printf 'two\nlines' | etcdctl put /app/lines
run get /app/db
run get /app/db --print-value-only
run get /app/lines
run get /none
run get /app/ --prefix --keys-only
run get /app/ --prefix --count-only --write-out=fields
run get /app/ --prefix --sort-by=VERSION --order=DESCEND --limit=1
run get '' --from-key --keys-only
run get /app/a /app/m
run get /app/db --rev=2
run get /app/db --consistency=s
run get /app/db --write-out=json
run get /app/db --write-out=fields
run put /app/db new --ignore-value
run put /absent --ignore-value
run put /app/db
run put '' nothing
run get /app/db --rev=1000000
run del /app/name --prev-kv
run del /none
run del /app/ --prefix

run compaction 3
run get /app/db --rev=2
run compaction 3

echo '# txn'
run put /t/a 1
txn() {
  echo "\$ etcdctl txn: $(echo "$1" | tr '\n' '|')"
  echo "$1" | etcdctl txn || echo "status $?"
}
txn 'value("/t/a") = "1"

put /t/a 2
get /t/a
del /none

get /t/a
'
txn 'mod("/t/a") = "0"
version("/t/a") > "0"

put /t/a 3

get /t/a
put /t/b "with spaces"
'
txn 'value("/t/a") = "2"

put /t/a 1
put /t/a 2

'

echo '# watch'
# The revision of the last change.
revision() { etcdctl get /none --write-out=json | sed 's/.*"revision":\([0-9]*\).*/\1/'; }
run put /w/a 1
from=$(revision)
etcdctl watch /w/ --prefix --rev="$from" --prev-kv >"$DIR/watch" &
watch=$!
run put /w/a 2
run put /w/b 'b b'
run del /w/a
run put /w/end ''
await "$DIR/watch" /w/end
kill $watch
cat "$DIR/watch"
run put /x 1
from=$(revision)
etcdctl watch /x --rev="$from" -- sh -c 'echo "$ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE"' >"$DIR/exec" &
watch=$!
await "$DIR/exec" PUT
kill $watch
cat "$DIR/exec"

echo '# lease'
run lease grant 100
run lease grant 0
lease=$(etcdctl lease grant 500 | cut -d' ' -f2)
run put /l/a 1 --lease="$lease"
run lease timetolive "$lease" --keys | sed 's/remaining([0-9]*s)/remaining(SOME)/'
run lease keep-alive "$lease" --once
etcdctl lease list | grep "$lease"
run get /l/a --write-out=fields | grep -v Lease
run lease revoke "$lease"
run lease revoke "$lease"
run lease timetolive "$lease"
run lease keep-alive "$lease" --once
run get /l/ --prefix
run put /l/a 1 --lease=123

echo '# lock'
run lock /lock echo 'has the lock'
run lock /lock -- sh -c 'exit 3'
etcdctl lock /lock >"$DIR/lock" &
holder=$!
await "$DIR/lock" /lock
run get /lock --prefix --keys-only
(etcdctl lock /lock echo next >"$DIR/next"; echo released >>"$DIR/next") &
kill -INT $holder
await "$DIR/next" released
cat "$DIR/next"

echo '# elect'
etcdctl elect /leader alice >"$DIR/alice" &
alice=$!
await "$DIR/alice" alice
etcdctl elect --listen /leader >"$DIR/listen" &
listener=$!
await "$DIR/listen" alice
etcdctl elect /leader bob >"$DIR/bob" &
bob=$!
kill -INT $alice
await "$DIR/bob" bob
await "$DIR/listen" bob
kill -INT $bob $listener
cat "$DIR/alice" "$DIR/bob" "$DIR/listen"

echo '# cluster'
run member list
run member list --write-out=table
run endpoint health
# Sizes, versions and log positions differ, so compare only the leader, learner and error columns.
etcdctl endpoint status | cut -d, -f9,10,14-
etcdctl endpoint status --cluster --write-out=table | head -2
run alarm list

echo '# access'
run role add reader
run role add reader
run role grant-permission reader read /app/ --prefix
run role grant-permission reader readwrite /own/ --prefix
run role get reader
run role list
run role revoke-permission reader /own/ --prefix
run role get reader
run role get none
run user add ann:secret
run user add ann:secret
run user grant-role ann reader
run user grant-role ann none
run user get ann
run user get ann --detail
run user list
run user get none
run auth status
run auth enable
run user add root:secret
run user grant-role root root
run put /app/x 1
run auth enable
run get /app/x
run get /app/x --user ann:secret
run put /app/x 2 --user ann:secret
run get /other --user ann:secret
run get /app/x --user ann:wrong
run user passwd ann --interactive=false --user root:secret <<END
new
END
run get /app/x --user ann:new
run user list --user ann:new
run auth status --user root:secret
run auth disable --user root:secret
run auth disable --user root:secret
run user revoke-role ann reader
run user delete ann
run user delete ann
run role delete reader
run user list
run get /app/x
