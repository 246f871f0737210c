#!/usr/bin/env node
import module from 'node:module';

// Node 22 and later can cache compiled code, but only for modules that are loaded after this call.
(module as { enableCompileCache?: () => void }).enableCompileCache?.();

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

const args = process.argv.slice(2);
void (args[0] === 'serve' ? import('./serve.ts') : import('./client.ts'))
  .then(({ run }) => run(args))
  .then(status => {
    process.exitCode = status;
  });
