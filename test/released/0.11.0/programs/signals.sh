#!/bin/sh
# The wrappers forward signals to their command, which keeps running.
set -eu
cd "$(mktemp -d)"
cat >server.sh <<'END'
for signal in USR1 USR2 WINCH; do trap "echo got $signal; : >$signal" $signal; done
: >ready
until [ -e stop ]; do sleep 0.05; done
END
await() { until [ -e "$1" ]; do kill -0 "$wrapper" && sleep 0.05 || exit 1; done; rm "$1"; }
raftline set /signals/name server --quiet
for command in 'env /signals/' 'lock signals'; do
  echo "== $command"
  raftline $command -- sh server.sh &
  wrapper=$!
  await ready
  for signal in USR1 USR2 WINCH; do
    kill -s $signal $wrapper
    await $signal
  done
  : >stop
  wait $wrapper
  rm stop
done
