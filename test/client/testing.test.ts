import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { expect } from 'chai';
import { type Client, connect } from '../../client/client.ts';
import { startStore, type TestStore } from '../../client/testing.ts';
import { eventually } from '../shared/cluster.ts';
import { long, slow } from '../shared/long.ts';
import { failureOf } from '../shared/scripted-server.ts';
import { collectProcessWarnings } from '../shared/warnings.ts';

/** The environment variable that sets the temporary directory. */
const TEMP_DIR_VARIABLE = process.platform === 'win32' ? 'TEMP' : 'TMPDIR';
const MODULE = new URL('../../client/testing.ts', import.meta.url).href;
const ROOT = join(import.meta.dirname, '../../');

describe('startStore: a store for application tests', function () {
  this.timeout(90_000).slow(10_000);
  const settings = [TEMP_DIR_VARIABLE, 'RAFTLINE_USER', 'RAFTLINE_DATA', 'NODE_OPTIONS'];
  const before = settings.map(name => [name, process.env[name]] as const);
  const children: ChildProcess[] = [];
  const stores: TestStore[] = [];
  const clients: Client[] = [];
  let directory: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-traces-'));
    process.env[TEMP_DIR_VARIABLE] = directory;
  });
  afterEach(async () => {
    for (const [name, value] of before) {
      if (value === undefined) delete process.env[name];
      else process.env[name] = value;
    }
    await Promise.all(clients.splice(0).map(client => client.close()));
    await Promise.all(stores.splice(0).map(store => store.close()));
    for (const child of children.splice(0)) child.kill('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
  });

  collectProcessWarnings(/^ExperimentalWarning: The MockTimers API/);

  /** All of a user's processes share one cache of compiled code. */
  const filesOfStores = () => readdirSync(directory).filter(name => !name.includes('-compile-cache'));

  async function start(): Promise<TestStore> {
    const store = await startStore();
    stores.push(store);
    return store;
  }

  function clientOf({ address }: { readonly address: string }): Client {
    const client = connect(address, { user: '', failFast: true, timeout: 60_000 });
    clients.push(client);
    return client;
  }

  slow.it('a new store accepts writes at once, and several stores have separate data', async () => {
    const stores = await Promise.all([start(), start()]);
    for (const [index, store] of stores.entries()) await clientOf(store).set('/which', String(index));
    const values = stores.map(async store => (await clientOf(store).get('/which')).value);
    expect(await Promise.all(values)).to.deep.equal(['0', '1']);
  });

  long.it('a client and its store work with fake timers', async () => {
    mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'] });
    try {
      const client = clientOf(await start());
      await client.withLock('job', lock => client.set('/a', '1', { if: lock.guard }), { ttl: 600 });
      expect(await client.transaction(tx => tx.get('/a'))).to.equal('1');
      await client.close();
    } finally {
      mock.timers.reset();
    }
  });

  long.it('a closed store leaves neither a file nor a process', async () => {
    const store = await start();
    await clientOf(store).set('/a', '1');
    expect(filesOfStores()).to.have.length(1);
    await store.close();
    expect(filesOfStores()).to.deep.equal([]);
    expect(await failureOf(clientOf(store).ping())).to.include({ code: 'NODE_UNREACHABLE' });
    await store.close();
  });

  long.it('a store ignores the RAFTLINE variables of the process that starts it', async () => {
    process.env.RAFTLINE_USER = 'nobody';
    process.env.RAFTLINE_DATA = join(directory, 'precious');
    process.env.NODE_OPTIONS = '--no-such-option';
    await clientOf(await start()).set('/a', '1');
    expect(filesOfStores()).not.to.include('precious');
  });

  long.it('a store that cannot start reports the reason', async () => {
    const file = join(directory, 'file');
    writeFileSync(file, '');
    process.env[TEMP_DIR_VARIABLE] = file;
    expect((await failureOf(startStore())).message).to.match(/did not start: .*file/);
  });

  /** A process that starts a store and never closes it. */
  async function spawnWithUnclosedStore(after: string) {
    const script = `import { startStore } from '${MODULE}'; console.log((await startStore()).address); ${after}`;
    const child = spawn(process.execPath, ['--input-type=module', '--eval', script], {
      cwd: ROOT,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    children.push(child);
    const exit = once(child, 'exit');
    const [line] = (await once(child.stdout, 'data')) as [Buffer];
    return { child, exit, address: line.toString().trim() };
  }

  async function waitUntilClosed(address: string): Promise<void> {
    await eventually('its data is removed', () => filesOfStores().length === 0);
    expect(await failureOf(clientOf({ address }).ping())).to.include({ code: 'NODE_UNREACHABLE' });
  }

  long.it('a store that is never closed does not keep its process alive, and exits with it', async () => {
    const { exit, address } = await spawnWithUnclosedStore('');
    expect(await exit).to.deep.equal([0, null]);
    await waitUntilClosed(address);
  });

  long.it('a store exits when the process that has started it is killed', async () => {
    const { child, exit, address } = await spawnWithUnclosedStore('setInterval(() => {}, 1_000);');
    await clientOf({ address }).set('/a', '1');
    child.kill('SIGKILL');
    await exit;
    await waitUntilClosed(address);
  });
});
