#!/bin/sh
# A file for a program on Windows keeps its byte-order mark through import, edit and export.
set -e
cd "$(mktemp -d)"
mkdir in
printf '\357\273\277name;price\r\n' > in/prices.csv
raftline import in --prefix /marked/ --quiet
raftline export /marked/ --to out
cmp in/prices.csv out/prices.csv
VISUAL='sed -i.old s/price/cost/' raftline edit /marked/prices.csv
raftline export /marked/
