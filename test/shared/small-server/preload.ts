/** Runs in a small server's process before the server does, so that a test can cut its power and stop its clock. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { DurableCopy } from './durable-copy.ts';

const durable = new DurableCopy(process.argv[process.argv.indexOf('--data') + 1] ?? '');

function onSync(fd: number): void {
  if (durable.isPowerFailing) process.kill(process.pid, 'SIGKILL');
  durable.onSync(fs.fstatSync(fd, { bigint: true }).ino);
}

// The option `flush` calls these functions too. The copy takes the place of the real fsync, which would only cost time.
function onAsyncSync(fd: number, done: fs.NoParamCallback): void {
  setImmediate(() => {
    onSync(fd);
    done(null);
  });
}
Object.assign(fs, { fsyncSync: onSync, fdatasyncSync: onSync, fsync: onAsyncSync, fdatasync: onAsyncSync });
syncBuiltinESMExports();

/** The line is printed after the Ready cycle that the tick has scheduled. */
function tickOnSignal(tick: () => void, intervalMs: number): void {
  process.stdout.write(`would tick every ${intervalMs} ms\n`);
  process.on('SIGUSR2', () => {
    tick();
    setImmediate(() => process.stdout.write('has ticked\n'));
  });
}

// Without ticks, a node does only what a message or a request makes it do, however busy the machine is.
if (process.env.SMALL_SERVER_CLOCK === 'stopped') Object.assign(globalThis, { setInterval: tickOnSignal });
