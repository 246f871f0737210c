#!/bin/sh
# Finds out when keys were removed, and brings them back.
PATH="$(dirname "$0")/bin:$PATH"
raftline set /example/yesterday/db pg --quiet
raftline remove /example/yesterday/ --prefix --quiet

removal=$(raftline changes /example/yesterday/ --since yesterday | grep -w remove | tail -1 | cut -f 3)
raftline export /example/yesterday/ --rev $((removal - 1)) | raftline import
raftline get /example/yesterday/db
