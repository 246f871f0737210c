import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';

const moduleUrl = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href);

/** Freezes every global that Jest fakes with `enableGlobally`, and only then loads the client. */
const PROGRAM = `
  import { createServer } from 'node:net';
  const server = createServer(socket => socket.on('error', () => {}));
  await new Promise(resolve => server.listen(0, '127.0.0.1', resolve));
  for (const name of ['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask']) globalThis[name] = () => {};
  globalThis.performance = { now: () => 0 };
  Date.now = () => 0;
  const { connect } = await import(${moduleUrl('../../client/client.js')});
  const client = connect('127.0.0.1:' + server.address().port, { timeout: 50 });
  console.log(await client.get('/').then(() => 'replied', () => 'timed out'));

  const { notifyListeners } = await import(${moduleUrl('../../client/connection/notifications.js')});
  process.on('uncaughtException', error => {
    console.log(error.message);
    process.exit();
  });
  notifyListeners([() => { throw new Error('the listener threw'); }]);
`;

describe('fake timers that are installed before the client is loaded', () => {
  it('a request times out, and the exception of a listener is reported', async () => {
    const args = ['--input-type=module', '--eval', PROGRAM];
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
    expect(stdout).to.equal('timed out\nthe listener threw\n');
  });
});
