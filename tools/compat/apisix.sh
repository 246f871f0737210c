# The JSON-over-HTTP calls of APISIX and its library lua-resty-etcd. `npm run compat -- apisix` runs this against etcd
# and raftline, and compares the output. ENDPOINT is the server, and DIR is a scratch directory.
exec 2>&1

text() { printf %s "$1" | base64 | tr -d '\n'; }
# Sends a body as the library does: without a content type.
post() {
  echo "POST $1 $2"
  curl -sS -m 20 -H 'Content-Type:' --data-binary "$2" -w '\nstatus %{http_code} %{content_type}\n' "http://$ENDPOINT/v3$1"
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
revision() { sed -n 's/.*"revision":"\([0-9]*\)".*/\1/p' | tail -1; }

routes=$(text /apisix/routes/) end=$(text /apisix/routes0)
one=$(text /apisix/routes/1) value=$(text '{"uri":"/hello","upstream_id":"1"}')
range='"limit":0,"revision":0,"sort_order":0,"sort_target":0,"serializable":false,"keys_only":false,"count_only":false,"min_mod_revision":0,"max_mod_revision":0,"min_create_revision":0,"max_create_revision":0'

echo '# the start'
curl -sS -w '\nstatus %{http_code} %{content_type}\n' "http://$ENDPOINT/version"
for name in routes upstreams; do post /kv/put "{\"value\":\"$(text init_dir)\",\"key\":\"$(text /apisix/$name/)\"}"; done

echo '# readdir, and a watch of the directory'
post /kv/range "{\"key\":\"$routes\",\"range_end\":\"$end\",$range}" | tee "$DIR/read"
post /kv/range "{\"key\":\"$(text /apisix/none)\",$range}"
from=$(($(revision <"$DIR/read") + 1))
curl -sSN -H 'Content-Type:' "http://$ENDPOINT/v3/watch" --data-binary \
  "{\"create_request\":{\"key\":\"$routes\",\"range_end\":\"$end\",\"start_revision\":$from,\"prev_kv\":true,\"progress_notify\":true}}" \
  >"$DIR/watch" &
watch=$!
await "$DIR/watch" created

echo '# put, compare and swap, delete'
post /kv/put "{\"value\":\"$value\",\"key\":\"$one\",\"prev_kv\":true}"
post /kv/put "{\"value\":\"$value\",\"key\":\"$one\",\"prev_kv\":true}" | tee "$DIR/put"
put="\"success\":[{\"requestPut\":{\"key\":\"$one\",\"value\":\"$(text '{}')\"}}]"
swap="{\"compare\":[{\"key\":\"$one\",\"target\":\"MOD\",\"result\":\"EQUAL\",\"mod_revision\":$(revision <"$DIR/put")}],$put}"
post /kv/txn "$swap"
post /kv/txn "$swap"
post /kv/txn "{\"compare\":[{\"key\":\"$one\",\"target\":\"CREATE\",\"createRevision\":0}],$put}"
post /kv/deleterange "{\"key\":\"$one\"}"
post /kv/deleterange "{\"key\":\"$one\",\"prev_kv\":true}"
await "$DIR/watch" DELETE
kill $watch
cat "$DIR/watch"

echo '# leases'
post /lease/grant '{"TTL":60,"ID":0}' | tee "$DIR/grant"
lease=$(sed -n 's/.*"ID":"\([0-9]*\)".*/\1/p' "$DIR/grant")
post /kv/put "{\"value\":\"$value\",\"key\":\"$one\",\"lease\":\"$lease\",\"prev_kv\":true}"
post /lease/keepalive "{\"ID\":\"$lease\"}"
post /kv/lease/timetolive "{\"ID\":\"$lease\",\"keys\":true}" | sed 's/"TTL":"[0-9]*"/"TTL":"SOME"/'
post /kv/lease/revoke "{\"ID\":\"$lease\"}"
post /kv/lease/revoke "{\"ID\":\"$lease\"}"
post /lease/leases ''
post /lease/grant '{"TTL":60,"ID":7}'
post /lease/grant '{"TTL":60,"ID":7}'
post /kv/deleterange "{\"key\":\"$(text /apisix/)\",\"range_end\":\"$(text /apisix0)\"}"

echo '# errors'
post /kv/put "{\"value\":\"$value\"}"
# The error messages for invalid JSON differ.
post /kv/put 'no JSON' | tail -1
post /kv/range '{"key":"no base64!"}' | tail -1
post /kv/range "{\"key\":\"$one\",\"unknown\":1}"
post /kv/none '{}'
post /auth/authenticate '{"name":"ann","password":"secret"}'
curl -sS -w '\nstatus %{http_code}\n' "http://$ENDPOINT/v3/kv/range"
post /kv/compaction "{\"revision\":\"$from\"}"
curl -sSN -m 20 -H 'Content-Type:' "http://$ENDPOINT/v3/watch" --data-binary "{\"create_request\":{\"key\":\"$routes\",\"start_revision\":1}}" >"$DIR/late" &
watch=$!
await "$DIR/late" compact_revision
kill $watch 2>/dev/null
grep -c '"canceled":true,"compact_revision":"' "$DIR/late"
