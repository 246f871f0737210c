#!/bin/sh
# Keeps a folder of files, as in Git, and the keys of a cluster the same. Run it as often as you like: what has not
# changed is left alone, so nobody who watches the keys is woken for nothing.
PATH="$(dirname "$0")/bin:$PATH"
folder=$(mktemp -d)
mkdir "$folder/web"
echo 'port: 80' > "$folder/web/server.yaml"
echo 'level=info' > "$folder/log.properties"

raftline import "$folder" --prefix /example/folder/ --prune --quiet
raftline import "$folder" --prefix /example/folder/ --prune
rm "$folder/log.properties"
raftline import "$folder" --prefix /example/folder/ --prune --compare
raftline import "$folder" --prefix /example/folder/ --prune
raftline export /example/folder/ --to "$folder"
rm -r "$folder"
