#!/bin/sh
# Imports a config file once, with a key for each setting. To keep the keys equal to the file, see apply.sh.
folder=$(mktemp -d)
printf 'db:\n  host: db.example\n  version: "16.10"\n' > "$folder/config.yaml"

raftline import "$folder/config.yaml" --prefix /example/settings/ --exact --quiet
raftline get /example/settings/db/host
raftline export /example/settings/ --format yaml
rm -r "$folder"
