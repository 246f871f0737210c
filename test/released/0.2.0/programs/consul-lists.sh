#!/bin/sh
# Imports lists in the format of Consul that scripts have written.
set -e
raftline remove /lists/ --prefix --quiet || true
wrapped='VGhpcyB2YWx1ZSBpcyBsb25nIGVub3VnaCBmb3IgYmFzZTY0IHRvIGJyZWFrIGl0IGludG8gdHdv\nIGxpbmVzLg=='
import() { printf '%s' "$1" | raftline import --prefix /lists/; }
import '[{"key":"plain","value":"cG9zdGdyZXM="},{"key":"dir/","value":""},{"key":"null","value":null}]'
import '[{"Key":"capitals","Value":"NTQzMg=="}]'
import '[{"key":"newline","value":"cGc=\n"}]'
import '[{"key":"wrapped","value":"'"$wrapped"'"}]'
import '[{"key":"flags","flags":0,"value":"'"$wrapped"'\n"}]'
raftline export /lists/
