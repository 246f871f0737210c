#!/usr/bin/env node
import { enablePrivateCompileCache } from './compile-cache.ts';
import type { KeyCommandName } from './keys.ts';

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

const KEY_COMMANDS: readonly KeyCommandName[] = ['get', 'set', 'add', 'remove', 'list', 'txn'];

/** Loads the smallest bundle that can run a command line with this first argument. */
function loadBundle(first: string | undefined): Promise<{ run(args: readonly string[]): Promise<number> }> {
  if (first === 'serve') return import('./serve.ts');
  // The bundle of the client commands would only load this one, and these two precede each start of an application.
  if (first === 'env' || first === 'render') return import('./commands.ts');
  return KEY_COMMANDS.some(name => name === first) ? import('./keys.ts') : import('./client.ts');
}

const args = process.argv.slice(2);
// Without a listener, this signal opens Node's debugger, through which any local user could read decrypted values.
if (args[0] !== 'serve') process.on('SIGUSR1', () => {});
void loadBundle(args[0])
  .then(({ run }) => run(args))
  .then(status => {
    process.exitCode = status;
  });
