#!/usr/bin/env node
import { bundleFor } from './bundles.ts';
import { enablePrivateCompileCache } from './compile-cache.ts';

// An older Node.js would fail with a syntax error in the next bundle.
const { node } = process.versions;
if (Number.parseInt(node, 10) < 26) {
  process.stderr.write(`raftline: needs Node.js 26 or later, and this is ${node}: see https://nodejs.org\n`);
  process.exit(2);
}

enablePrivateCompileCache();

// The kernel discards unhandled signals to PID 1. Emulate the default action until a command installs its own handler,
// so that a container stops promptly.
if (process.pid === 1)
  for (const [signal, status] of [
    ['SIGHUP', 129],
    ['SIGINT', 130],
    ['SIGTERM', 143],
  ] as const)
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(status);
    });

const BUNDLES = {
  keys: () => import('./keys.ts'),
  readers: () => import('./readers.ts'),
  client: () => import('./client.ts'),
  serve: () => import('./serve.ts'),
  program: () => import('./commands.ts'),
};

const args = process.argv.slice(2);
// Without a listener, this signal opens Node's debugger, through which any local user could read decrypted values.
if (args[0] !== 'serve') process.on('SIGUSR1', () => {});
void BUNDLES[bundleFor(args[0] ?? '')]()
  .then(({ run }) => run(args))
  .then(status => {
    process.exitCode = status;
  });
