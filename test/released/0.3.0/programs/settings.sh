#!/bin/sh
# Makes a key of each setting in a configuration file, and removes the keys of settings that have gone.
PATH="$(dirname "$0")/bin:$PATH"
folder=$(mktemp -d)
printf 'db:\n  host: db.example\n  port: 5432\nhosts: [a, b]\n' > "$folder/config.yaml"
raftline import "$folder/config.yaml" --prefix /example/settings/ --quiet
printf 'db:\n  host: db.example\n  port: 5433\n' > "$folder/config.yaml"
raftline import "$folder/config.yaml" --prefix /example/settings/ --prune
raftline list /example/settings/ --values
rm -r "$folder"
