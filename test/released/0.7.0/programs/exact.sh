#!/bin/sh
# Keeps a chart's values as an exact document, promotes it, and renders it with a layer of overrides.
set -eu
cd "$(mktemp -d)"
cat >values.yaml <<'END'
python: "3.10"
replicas: 2
user: null
resources: {}
enabled: True
podAnnotations:
  example.com/team: shop
hosts: [a, 1, null]
title: Привет
END
raftline import values.yaml --prefix /exact/staging/ --exact --quiet
raftline list /exact/staging/ --values
raftline export /exact/staging/ --format yaml
raftline set /exact/staging/python 3.20 --quiet
raftline promote /exact/staging/ /exact/production/ --exclude title --yes --quiet
raftline export /exact/production/ --format json

raftline set /exact/canary/replicas 5 --quiet
raftline set /exact/canary/python 3.30 --quiet
for format in yaml json properties; do
  raftline render /exact/production/ /exact/canary/ --format "$format"
done
raftline env /exact/production/ /exact/canary/
raftline move /exact/production/podAnnotations /exact/production/labels --quiet
raftline export /exact/production/ --format yaml
raftline remove /exact/ --prefix
