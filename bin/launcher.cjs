#!/usr/bin/env node
// The `bin` of the package. It is committed, because npx remembers for good that a clone had no binary to link.
const { existsSync, readdirSync } = require('node:fs');
const { join } = require('node:path');

const runProgram = () => require(join(__dirname, '../dist/raftline.cjs'));
const isClone = existsSync(join(__dirname, '../tools/build/launch.mjs'));

if (isClone) {
  // A child command must not get the descriptors that the build opens (see cli/program/descriptors.ts).
  if (existsSync('/proc/self/fd'))
    Object.assign(globalThis, {
      descriptorsAtLaunch: readdirSync('/proc/self/fd')
        .map(Number)
        .filter(fd => existsSync(`/proc/self/fd/${fd}`)),
    });
  void import('../tools/build/launch.mjs').then(({ buildForLaunch }) => buildForLaunch()).then(runProgram);
} else runProgram();
