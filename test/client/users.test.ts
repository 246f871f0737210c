import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  type Client,
  type ClientError,
  type ClientOptions,
  connect,
  type WatchUpdate,
} from '../../client/client.ts';
import { addEventsListener } from '../../server/ports/events.ts';
import { freePort } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { eventually } from '../shared/cluster.ts';
import { long, slow } from '../shared/long.ts';
import { forkNode } from '../shared/nodes.ts';
import { cheapHash } from '../shared/passwords.ts';
import { type RunOptions, runInProcess } from '../shared/program.ts';
import { failureOf, rejection, reply, startScriptedServer } from '../shared/scripted-server.ts';
import { simulated } from '../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../shared/test-cluster.ts';
import { closeAfterEach } from './closing.ts';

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

/** Turns access control on, with the users `root` and `app`. Resolves with a client of `root`. */
async function setUpUsers(cluster: TestCluster): Promise<Client> {
  for (const request of [
    { op: 'set-role', role: 'jobs', ...JOBS_PERMISSIONS },
    { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true },
    { op: 'set-user', user: 'app', hash: cheapHash('first'), roles: ['jobs'] },
    { op: 'access', on: true },
  ]) {
    const reply = await cluster.request('n1', request);
    expect(reply.ok, JSON.stringify(reply)).to.equal(true);
  }
  return cluster.client(['n1'], { user: 'root', password: 'root' });
}

describe(
  'the client with a user and password',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const closeLater = closeAfterEach();
    const clientOf = (options: ClientOptions): Client => cluster.client(['n1'], options);
    let root: Client;

    beforeEach(async () => {
      root = await setUpUsers(cluster);
    });

    it('a wrong password fails with UNAUTHENTICATED, and is not retried in a loop', async () => {
      const wrongPassword = clientOf({ user: 'app', password: 'wrong' });
      const { code, message } = (await failureOf(wrongPassword.get('/jobs/last'))) as ClientError;
      expect(code).to.equal('UNAUTHENTICATED');
      expect(message)
        .to.match(/invalid user name or password/)
        .and.not.include('wrong password');
    });

    slow.it(
      'a client and its watches log in again with the new password after the password file changes',
      async () => {
        const file = join(cluster.temporaryDirectory, 'password');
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
          await root.request('set-user', { user: 'app', hash: cheapHash('second') });
          await app.set('/jobs/a', 'after');
          await eventually('the watch continues', () => seenUpdates.length > 1);
          stop.abort();
          expect((await listening).name).to.equal('AbortError');
        } finally {
          delete process.env.RAFTLINE_PASSWORD_FILE;
        }
      },
    );

    it('a request that was rejected under the old password is retried after the client logs in again', async () => {
      const file = join(cluster.temporaryDirectory, 'next-password');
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
        const app = closeLater(connect(server.address, { user: 'app' }));
        await app.ping().catch(() => {});
        writeFileSync(file, 'second\n');
        const values = await Promise.all([app.get('/held'), app.get('/other')]);
        expect(values.map(({ value }) => value)).to.deep.equal(['v', 'v']);
      } finally {
        delete process.env.RAFTLINE_PASSWORD_FILE;
        await server.close();
      }
    });

    const run = (args: readonly string[], { env, input }: RunOptions) => runInProcess(args, env, input);

    long.it('users are managed from the command line, and a denied request exits with 4', async () => {
      const env = {
        RAFTLINE_ADDRESS: cluster.address('n1'),
        RAFTLINE_USER: 'root',
        RAFTLINE_PASSWORD: 'root',
      };
      const created = await run(['user', 'set', 'new', '--roles', 'jobs'], { env, input: 'typed\n' });
      expect(created).to.deep.equal({ status: 0, out: 'user new is set\n', err: '' });
      const envWithPassword = { ...env, RAFTLINE_PASSWORD: 'typed' };
      const [listed, denied, whoami, wrongPassword] = await Promise.all([
        run(['users'], { env }),
        run(['--user', 'new', 'get', '/secret'], { env: envWithPassword }),
        run(['whoami', '--address', `raftline://new@${cluster.address('n1')}`], {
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

    slow.it('whoami reports a rejected login', async () => {
      const env = { RAFTLINE_ADDRESS: cluster.address('n1'), RAFTLINE_PASSWORD: 'wrong' };
      const wrongPassword = await run(['whoami', '--user', 'app'], { env });
      expect(wrongPassword.out).to.equal(
        'nobody: the login as app was refused; check the name and the password\n',
      );
      expect((await run(['whoami'], { env })).out).to.equal(
        'nobody: log in with --user NAME, or set RAFTLINE_USER\n',
      );
    });

    long.it('a password file yields the same password in every supported encoding', async () => {
      const env = {
        RAFTLINE_ADDRESS: cluster.address('n1'),
        RAFTLINE_USER: 'root',
        RAFTLINE_PASSWORD: 'root',
      };
      const file = join(cluster.temporaryDirectory, 'saved-password');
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
      expect(rejected.err).to.include('standard input has bytes that are not UTF-8');
      writeFileSync(file, latin1);
      const unread = { ...env, RAFTLINE_PASSWORD: '', RAFTLINE_PASSWORD_FILE: file };
      expect((await run(['whoami'], { env: unread })).err).to.include('saved-password has bytes');
      expect((await run(['user', 'remove', 'saved'], { env })).status).to.equal(0);
    });

    long.it('a login that outlasts the default request timeout is not treated as rejected', async () => {
      await root.request('set-user', { user: 'patient', hash: cheapHash('right'), roles: ['jobs'] });
      // Each password check takes about 200 ms, and the node runs them one at a time.
      const others = await Promise.all(
        Array.from({ length: 31 }, () => LineClient.connect(cluster.address('n1'))),
      );
      try {
        for (const [index, other] of others.entries())
          other.send({ op: 'auth', user: `user${index}`, password: 'guess' });
        await LineClient.request(cluster.address('n1'), 'ping'); // by now the node has read all the logins
        const longTimeoutClient = clientOf({ user: 'patient', password: 'right', timeout: 60_000 });
        expect(await longTimeoutClient.request('whoami')).to.include({ user: 'patient' });
      } finally {
        await Promise.all(others.map(other => other.close()));
      }
    });

    long.it('reset-user in the data directory of a node restores access after a lost password', async () => {
      const node = cluster.node('n1');
      await node.stop();
      const { status } = await run(['reset-user', 'rescued', '--data', node.directory], { input: 'again\n' });
      expect(status).to.equal(0);
      const events: string[] = [];
      const removeListener = addEventsListener(({ event }) => events.push(event));
      await node.start();
      const anonymous = await LineClient.connect(cluster.address('n1'));
      await eventually('the user exists', async () => {
        const { error } = await anonymous.request({ op: 'auth', user: 'rescued', password: 'again' });
        return error === undefined;
      });
      expect((await anonymous.request({ op: 'whoami' })).all).to.equal(true);
      expect(events).to.include('user-reset');
      removeListener();
      await anonymous.close();
    });
  }),
);

slow.describe('the client with a user and password, on real sockets', () => {
  const closeLater = closeAfterEach();
  const cluster = new TestCluster();

  before(async () => {
    await cluster.bootstrap({ nodes: 1, grpcListen: ANY_PORT });
    await setUpUsers(cluster);
  });
  after(() => cluster.close());

  for (const transport of ['lines', 'gRPC']) {
    it(`locks, elections, services and caches need permissions for their own prefixes only, over ${transport}`, async () => {
      const { address, grpcAddress } = cluster.node('n1').running ?? {};
      const app = closeLater(
        connect(transport === 'gRPC' ? `grpc://${grpcAddress}` : `raftline://${address}`, {
          user: 'app',
          password: 'first',
          timeout: 60_000,
        }),
      );
      const cache = app.cached('/jobs/');
      await cache.ready;
      const lock = await app.lock('jobs', { ttl: 600 });
      await app.set('/jobs/last', transport, { if: lock.guard });
      await lock.release();
      await eventually('the cache has the value', () => cache.get('/jobs/last') === transport);
      const leadership = await app.elect('jobs', 'me', { ttl: 600 });
      expect((await app.leader('jobs'))?.value).to.equal('me');
      await leadership.resign();
      expect(await app.once('jobs', `2027-${transport}`, async () => {}, { ttl: 600 })).to.equal(true);
      const registration = await app.register('jobs', { id: 'a', address: '10.0.0.1:80' }, { ttl: 600 });
      const services = app.services('jobs');
      await services.ready;
      expect(services.list().map(({ id }) => id)).to.deep.equal(['a']);
      await registration.withdraw();
      await app.transaction(async tx => tx.set('/jobs/count', `${(await tx.get('/jobs/count')) ?? 0}1`));
      const { code, failure } = (await failureOf(app.lock('other'))) as ClientError;
      expect([code, failure.right]).to.deep.equal(['DENIED', 'write']);
    });
  }

  // Real time, because password checks and fsync share the thread pool of the node.
  long.it('a client gets all its writes applied during a flood of logins', async () => {
    const port = await freePort();
    const nodes = [{ id: 'n1', address: `127.0.0.1:${port}` }];
    const listen = { host: '127.0.0.1', port };
    const busyNode = await forkNode(8, { data: join(cluster.temporaryDirectory, 'busy'), nodes, listen });
    const attackers: LineClient[] = [];
    let isDone = false;
    try {
      const app = closeLater(connect(busyNode.address));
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
