#!/bin/sh
# Compares the configuration of staging with that of production, and copies it there.
PATH="$(dirname "$0")/bin:$PATH"
raftline set /example/staging/level debug --quiet
raftline set /example/production/level info --quiet

raftline export /example/staging/ --as /example/production/ | raftline import --compare
raftline export /example/staging/ --as /example/production/ | raftline import
