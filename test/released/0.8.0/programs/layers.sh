#!/bin/sh
# Reads three layers with each reader, before and after the canary is promoted.
set -eu
cd "$(mktemp -d)"
printf 'server: { port: 80, debug: false }\ncache: { size: 10 }\nhosts: [a, b, c]\nimage: { tag: "3.10" }\n' >common.yaml
printf 'server: { port: 443 }\ncache: null\nhosts: [p]\n' >production.yaml
printf 'server: { debug: true }\nbanner: Привет\n' >canary.yaml
for layer in common production canary; do
  raftline import "$layer.yaml" --prefix "/layers/$layer/" --exact --keep-order --quiet
done
show() {
  for format in yaml json properties; do raftline render "$@" --format "$format"; done
  raftline env "$@"
}
show /layers/common/ /layers/production/ /layers/canary/
raftline promote /layers/canary/ /layers/production/ --yes --quiet >/dev/null
show /layers/common/ /layers/production/
raftline remove /layers/ --prefix
