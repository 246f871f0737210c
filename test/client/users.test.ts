import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  type Client,
  type ClientError,
  type ClientOptions,
  connect,
  type WatchUpdate,
} from '../../client/client.ts';
import type { RunningNode } from '../../src/node/options.ts';
import { addEventsListener } from '../../src/ports/events.ts';
import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freePort } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { eventually } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { forkNode, startNode } from '../shared/nodes.ts';
import { cheapHash } from '../shared/passwords.ts';
import { type RunOptions, raftline } from '../shared/program.ts';
import { failureOf, rejection, reply, startScriptedServer } from '../shared/scripted-server.ts';

/** The permissions that the recipes need for an application called jobs. */
const JOBS_PERMISSIONS = {
  write: [
    '/jobs/',
    '/locks/jobs/',
    '/elections/jobs/',
    '/services/jobs/',
    '/once/jobs/',
    '/locks/once/jobs/',
  ],
};

describe('the client with a user and password', function () {
  this.timeout(60_000);
  const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
  const clients: Client[] = [];
  let node: RunningNode;
  let root: LineClient;

  before(async () => {
    const port = await freePort();
    const nodes = [{ id: 'n1', address: `127.0.0.1:${port}` }];
    const grpcListen = { host: '127.0.0.1', port: 0 };
    node = await startNode(8, { data, nodes, listen: { host: '127.0.0.1', port }, grpcListen });
    root = await LineClient.connect(node.address);
    await eventually(
      'the cluster supports users',
      async () => (await root.request('status')).level === MAX_FEATURE_LEVEL,
    );
    await expectOk({ op: 'set-role', role: 'jobs', ...JOBS_PERMISSIONS });
    await expectOk({ op: 'set-user', user: 'root', hash: cheapHash('root'), all: true });
    await expectOk({ op: 'set-user', user: 'app', hash: cheapHash('first'), roles: ['jobs'] });
    await expectOk({ op: 'access', on: true });
    await expectOk({ op: 'auth', user: 'root', password: 'root' });
  });
  afterEach(async () => {
    await Promise.all(clients.splice(0).map(client => client.close().catch(() => {})));
  });
  after(async () => {
    await root.close();
    await node.close();
    rmSync(data, { recursive: true, force: true });
  });

  async function expectOk(request: object): Promise<void> {
    const reply = await root.request(request);
    expect(reply.ok, JSON.stringify(reply)).to.equal(true);
  }

  function clientOf(options: ClientOptions, address = node.address): Client {
    const client = connect(address, options);
    clients.push(client);
    return client;
  }

  for (const transport of ['lines', 'gRPC']) {
    it(`locks, elections, services and caches need permissions for their own prefixes only, over ${transport}`, async () => {
      const address = transport === 'gRPC' ? `grpc://${node.grpcAddress}` : `raftline://${node.address}`;
      const app = clientOf({ user: 'app', password: 'first' }, address);
      const cache = app.cached('/jobs/');
      await cache.ready;
      const lock = await app.lock('jobs');
      await app.set('/jobs/last', transport, { if: lock.guard });
      await lock.release();
      await eventually('the cache has the value', () => cache.get('/jobs/last') === transport);
      const leadership = await app.elect('jobs', 'me');
      expect((await app.leader('jobs'))?.value).to.equal('me');
      await leadership.resign();
      expect(await app.once('jobs', transport, async () => {})).to.equal(true);
      const registration = await app.register('jobs', { id: 'a', address: '10.0.0.1:80' });
      const services = app.services('jobs');
      await services.ready;
      expect(services.list().map(({ id }) => id)).to.deep.equal(['a']);
      await registration.withdraw();
      await app.transaction(async tx => tx.set('/jobs/count', `${(await tx.get('/jobs/count')) ?? 0}1`));
      const { code, failure } = (await failureOf(app.lock('other'))) as ClientError;
      expect([code, failure.right]).to.deep.equal(['DENIED', 'write']);
    });
  }

  long.it('a wrong password fails with UNAUTHENTICATED, and is not retried in a loop', async () => {
    const wrongPassword = clientOf({ user: 'app', password: 'wrong' });
    const { code, message } = (await failureOf(wrongPassword.get('/jobs/last'))) as ClientError;
    expect(code).to.equal('UNAUTHENTICATED');
    expect(message)
      .to.match(/invalid user name or password/)
      .and.not.include('wrong password');
  });

  it('a client and its watches log in again with the new password after the password file changes', async () => {
    const file = join(data, 'password');
    writeFileSync(file, 'first\n', { mode: 0o600 });
    process.env.RAFTLINE_PASSWORD_FILE = file;
    try {
      const app = clientOf({ user: 'app' });
      const stop = new AbortController();
      const updates = app.watch('/jobs/', { signal: stop.signal });
      const seenUpdates: WatchUpdate[] = [];
      const listening = (async () => {
        for await (const update of updates) seenUpdates.push(update);
      })().catch(error => error);
      await app.set('/jobs/a', 'before');
      await eventually('the watch receives an event', () => seenUpdates.length > 0);
      writeFileSync(file, 'second\n');
      await expectOk({ op: 'set-user', user: 'app', hash: cheapHash('second') });
      await app.set('/jobs/a', 'after');
      await eventually('the watch continues', () => seenUpdates.length > 1);
      stop.abort();
      expect((await listening).name).to.equal('AbortError');
    } finally {
      delete process.env.RAFTLINE_PASSWORD_FILE;
      await expectOk({ op: 'set-user', user: 'app', hash: cheapHash('first') });
    }
  });

  long.it(
    'a request that was rejected under the old password is retried after the client logs in again',
    async () => {
      const file = join(data, 'next-password');
      const unauthenticated = rejection('UNAUTHENTICATED', true, false);
      let password = '';
      let heldReply: (() => void) | undefined;
      const server = await startScriptedServer(({ op, id, key, password: sent }, socket) => {
        if (op === 'auth') {
          password = String(sent);
          reply(socket, id);
          // The login overtakes the reply to a request that was sent before it.
          heldReply?.();
        } else if (password === 'second') reply(socket, id);
        else if (key === '/held') heldReply = () => reply(socket, id, unauthenticated);
        else reply(socket, id, unauthenticated);
      });
      process.env.RAFTLINE_PASSWORD_FILE = file;
      try {
        writeFileSync(file, 'first\n', { mode: 0o600 });
        const app = clientOf({ user: 'app' }, server.address);
        await app.ping().catch(() => {});
        writeFileSync(file, 'second\n');
        const values = await Promise.all([app.get('/held'), app.get('/other')]);
        expect(values.map(({ value }) => value)).to.deep.equal(['v', 'v']);
      } finally {
        delete process.env.RAFTLINE_PASSWORD_FILE;
        await server.close();
      }
    },
  );

  /** Runs a command with a long timeout, because password checks are slow, especially while other tests run. */
  const run = (args: readonly string[], options: RunOptions) =>
    raftline([...args, '--timeout', '60000'], options);

  long.it('users are managed from the command line, and a denied request exits with 4', async () => {
    const env = { RAFTLINE_ADDRESS: node.address, RAFTLINE_USER: 'root', RAFTLINE_PASSWORD: 'root' };
    const created = await run(['user', 'set', 'new', '--roles', 'jobs'], { env, input: 'typed\n' });
    expect(created).to.deep.equal({ status: 0, out: 'user new is set\n', err: '' });
    const envWithPassword = { ...env, RAFTLINE_PASSWORD: 'typed' };
    const [listed, denied, whoami, wrongPassword] = await Promise.all([
      run(['users'], { env }),
      run(['--user', 'new', 'get', '/secret'], { env: envWithPassword }),
      run(['whoami', '--address', `raftline://new@${node.address}`], {
        env: { ...envWithPassword, RAFTLINE_USER: '' },
      }),
      run(['get', '/jobs/a'], { env: envWithPassword }),
    ]);
    const deniedList = await run(['--user', 'new', 'list', '/jobs'], { env: envWithPassword });
    expect(deniedList.err)
      .to.include('may not read all of /jobs;')
      .and.match(/use \/jobs\/\n$/);
    expect(listed.out).to.equal('app\tjobs\nnew\tjobs\nroot\tall\n');
    expect(denied.status).to.equal(4);
    expect(denied.err).to.match(/new may not read \/secret; .*--read.*\(DENIED\)/);
    expect(whoami.out).to.equal(`new may write ${JOBS_PERMISSIONS.write.join(' ')}\n`);
    expect(wrongPassword.status).to.equal(4);
    expect([listed, denied, whoami, wrongPassword].map(({ err }) => err).join()).not.to.include('typed');
  });

  long.it('whoami reports a rejected login', async () => {
    const env = { RAFTLINE_ADDRESS: node.address, RAFTLINE_PASSWORD: 'wrong' };
    const wrongPassword = await run(['whoami', '--user', 'app'], { env });
    expect(wrongPassword.out).to.equal(
      'nobody: the login as app was refused; check the name and the password\n',
    );
    expect((await run(['whoami'], { env })).out).to.equal(
      'nobody: log in with --user NAME, or set RAFTLINE_USER\n',
    );
  });

  long.it('a password file yields the same password in every supported encoding', async () => {
    const env = { RAFTLINE_ADDRESS: node.address, RAFTLINE_USER: 'root', RAFTLINE_PASSWORD: 'root' };
    const file = join(data, 'saved-password');
    const set = (input: Buffer) => run(['user', 'set', 'saved', '--roles', 'jobs'], { env, input });
    for (const content of [
      Buffer.from('\ufeffGrün staple\r\n', 'utf16le'),
      Buffer.from('\ufeffGrün staple\r\n'),
      Buffer.from('Grün staple'),
    ]) {
      expect((await set(content)).status).to.equal(0);
      const typed = { ...env, RAFTLINE_USER: 'saved', RAFTLINE_PASSWORD: 'Grün staple' };
      expect((await run(['whoami'], { env: typed })).out).to.include('saved may');
      writeFileSync(file, content);
      const fromFile = { ...typed, RAFTLINE_PASSWORD: '', RAFTLINE_PASSWORD_FILE: file };
      expect((await run(['whoami'], { env: fromFile })).out).to.include('saved may');
    }
    const latin1 = Buffer.from('Grün\n', 'latin1');
    const rejected = await set(latin1);
    expect(rejected.status).to.equal(2);
    expect(rejected.err).to.include('standard input, line 1, has bytes that are not UTF-8');
    writeFileSync(file, latin1);
    const unread = { ...env, RAFTLINE_PASSWORD: '', RAFTLINE_PASSWORD_FILE: file };
    expect((await run(['whoami'], { env: unread })).err).to.include('saved-password, line 1, has bytes');
    expect((await run(['user', 'remove', 'saved'], { env })).status).to.equal(0);
  });

  long.it('a login that outlasts the default request timeout is not treated as rejected', async () => {
    await expectOk({ op: 'set-user', user: 'patient', hash: cheapHash('right'), roles: ['jobs'] });
    // Each password check takes about 200 ms, and the node runs them one at a time.
    const others = await Promise.all(Array.from({ length: 31 }, () => LineClient.connect(node.address)));
    try {
      for (const [index, other] of others.entries())
        other.send({ op: 'auth', user: `user${index}`, password: 'guess' });
      await LineClient.request(node.address, 'ping'); // by now the node has read all the logins
      const longTimeoutClient = clientOf({ user: 'patient', password: 'right', timeout: 60_000 });
      expect(await longTimeoutClient.request('whoami')).to.include({ user: 'patient' });
    } finally {
      await Promise.all(others.map(other => other.close()));
    }
  });

  long.it('reset-user in the data directory of a node restores access after a lost password', async () => {
    await node.close();
    const { status } = await raftline(['reset-user', 'rescued', '--data', data], { input: 'again\n' });
    expect(status).to.equal(0);
    const events: string[] = [];
    const removeListener = addEventsListener(({ event }) => events.push(event));
    node = await startNode(8, { data, listen: parseAddress(node.address) });
    const anonymous = await LineClient.connect(node.address);
    await eventually('the user exists', async () => {
      const { error } = await anonymous.request({ op: 'auth', user: 'rescued', password: 'again' });
      return error === undefined;
    });
    expect((await anonymous.request({ op: 'whoami' })).all).to.equal(true);
    expect(events).to.include('user-reset');
    removeListener();
    await anonymous.close();
  });

  long.it('a client gets all its writes applied during a flood of logins', async () => {
    const port = await freePort();
    const nodes = [{ id: 'n1', address: `127.0.0.1:${port}` }];
    const listen = { host: '127.0.0.1', port };
    const busyNode = await forkNode(8, { data: join(data, 'busy'), nodes, listen });
    const attackers: LineClient[] = [];
    let isDone = false;
    try {
      const app = clientOf({}, busyNode.address);
      let logins = 0;
      while (attackers.length < 100) attackers.push(await LineClient.connect(busyNode.address));
      const flood = attackers.map(async attacker => {
        while (!isDone) {
          const guess = { user: `user${logins % 5}`, password: `guess ${logins}` };
          await attacker.request({ op: 'auth', ...guess, timeout: 500 }).catch(() => {});
          logins += 1;
        }
      });
      for (let count = 0; count < 200 || logins < 500; count += 1) await app.set('/a', `${count}`);
      isDone = true;
      await Promise.all(flood);
    } finally {
      isDone = true;
      await Promise.all(attackers.map(attacker => attacker.close()));
      await busyNode.kill();
    }
  });
});
