import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { slow } from '../shared/long.ts';

const moduleUrl = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href);

/** Freezes every global that Jest fakes with `enableGlobally`, and only then loads the client. */
const PROGRAM = `
  import { createServer } from 'node:net';
  const server = createServer(socket => socket.on('error', () => {}));
  await new Promise(resolve => server.listen(0, '127.0.0.1', resolve));
  for (const name of ['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask']) globalThis[name] = () => {};
  globalThis.performance = { now: () => 0 };
  Date.now = () => 0;
  const { connect } = await import(${moduleUrl('../../client/client.ts')});
  const client = connect('127.0.0.1:' + server.address().port, { timeout: 50 });
  console.log(await client.get('/').then(() => 'replied', () => 'timed out'));

  const { notifyListeners } = await import(${moduleUrl('../../client/connection/notifications.ts')});
  process.on('uncaughtException', error => {
    console.log(error.message);
    process.exit();
  });
  notifyListeners([() => { throw new Error('the listener threw'); }]);
`;

/** Prints the timeout of each request of a client with a watch, up to its second ping. */
const PROGRAM_WITH_RESET_MOCKS = `
  import { createServer } from 'node:net';
  import { createInterface } from 'node:readline';
  const { connect } = await import(${moduleUrl('../../client/client.ts')});
  Date.now = performance.now = () => undefined;
  let pings = 0;
  const server = createServer(socket =>
    createInterface(socket).on('line', line => {
      console.log(line);
      const { id, op } = JSON.parse(line);
      socket.write(JSON.stringify({ id, ok: true, rev: 1, watch: 1, version: '0.12.0' }) + '\\n');
      if (op === 'ping' && ++pings === 2) process.exit();
    }),
  );
  await new Promise(resolve => server.listen(0, '127.0.0.1', resolve));
  await connect('127.0.0.1:' + server.address().port).watch('/').next();
`;

slow.describe('mocks of Date.now and performance.now that return undefined', () => {
  it('a client with a watch still pings its node, and each request has a timeout', async () => {
    const args = ['--input-type=module', '--eval', PROGRAM_WITH_RESET_MOCKS];
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
    for (const line of stdout.trimEnd().split('\n')) expect(JSON.parse(line).timeout, line).to.be.above(0);
  });
});

describe('fake timers that are installed before the client is loaded', () => {
  it('a request times out, and the exception of a listener is reported', async () => {
    const args = ['--input-type=module', '--eval', PROGRAM];
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
    expect(stdout).to.equal('timed out\nthe listener threw\n');
  });
});
