#!/bin/sh
# Pipes keys and values that need joiners and direction marks into other programs.
set -e
persian=$(printf 'نامه\342\200\214ها')
raftline set /languages/emoji "$(printf '👩\342\200\215🚀')" --quiet
raftline set /languages/hebrew "$(printf 'שלום!\342\200\217')" --quiet
raftline set /languages/tab "$(printf '%s\t2' "$persian")" --quiet
raftline set "/languages/$persian" "$persian" --quiet
raftline list /languages/
raftline list /languages/ --values | cut -f2
raftline history /languages/emoji | tail -n 1 | cut -f3
