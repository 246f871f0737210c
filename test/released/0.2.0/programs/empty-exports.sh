#!/bin/sh
# Imports exports that have nothing to import.
set -e
echo '[]' | raftline import
echo | raftline import
echo '{"header":{"cluster_id":14841639068965178418,"member_id":2,"revision":1,"raft_term":2}}' | raftline import
echo '{"header":{"revision":1},"count":0}' | raftline import --json
echo '{"key":"/empty/leased","value":"x","lease":7}' | raftline import
raftline import "$(mktemp -d)" --prefix /empty/ --prune
raftline list /empty/
