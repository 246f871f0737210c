#!/bin/sh
# Reads settings as JSON whose names are also those of variables of the system.
set -e
for name in home path shell; do raftline set "/json/$name" "/srv/$name" --quiet; done
raftline env /json/ --json
