import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { Worker } from 'node:worker_threads';

/** Each resolves when something that the test has started ends. */
const ends: Promise<unknown>[] = [];

const startThread = () => new Worker('setInterval(() => {}, 1_000)', { eval: true, execArgv: [] });
/** `cat` is its own child. Both end with their standard input, and so with this process. */
const startGroup = () =>
  spawn('sh', ['-c', 'cat <&3; :'], { detached: true, stdio: ['ignore', 'pipe', 'ignore', 'pipe'] });
/** A signal need not end a child: a node that was paused gets this one. */
function startSignalledChild() {
  const child = spawn('cat');
  child.kill('SIGCONT');
  return child;
}
const startServer = () => createServer().listen(0, '127.0.0.1');

describe('a suite', () => {
  it('outlasts its timeout', function () {
    this.timeout(1);
    // A child process closes once its own children have closed their output too.
    ends.push(once(startThread(), 'exit'), once(startGroup(), 'close'), once(startServer(), 'close'));
    ends.push(once(startSignalledChild(), 'exit'));
    return new Promise(() => {});
  });
});

/** Runs after the check of the file. */
after('what was left behind has ended', () => Promise.all(ends));
