import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemClock } from '../../../src/ports/system-clock.ts';

const HOUR_MS = 3_600_000;

const startUnrefdInterval = () => setInterval(() => {}, 5).unref();
const startSystemTimer = () => systemClock.after(HOUR_MS, () => {});
const startSleep = () => void sleep(HOUR_MS);
const startServer = () => createServer().listen(0, '127.0.0.1');
/** It ends with its standard input, and so with this process. */
const startChild = () => spawn(process.execPath, ['-e', 'process.stdin.resume()']);

describe('a suite', () => {
  before(() => {
    startUnrefdInterval();
  });

  it('leaves resources behind', async () => {
    startSystemTimer();
    startSleep();
    startChild();
    await once(startServer(), 'listening');
  });
});
