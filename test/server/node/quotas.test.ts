import type { AddressInfo } from 'node:net';
import { Metadata } from '@grpc/grpc-js';
import { expect } from 'chai';
import { type Client, connect } from '../../../client/client.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { GrpcClient } from '../../shared/grpc-client.ts';
import { long, slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { runInProcess } from '../../shared/program.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { now, simulated } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import type { TestNodeOptions } from '../../shared/test-node.ts';

const [leader, follower] = ['n1', 'n2'];
let cluster: TestCluster;
let root: LineClient;
const clients: (LineClient | Client)[] = [];

/** Gives the current suite two nodes with access control, and users with and without limits. */
function useCluster(options: TestNodeOptions): void {
  before(async () => {
    cluster = new TestCluster();
    await cluster.bootstrapPinned(2, () => ({ http: ANY_PORT, ...options }));
    root = await LineClient.connect(cluster.address(leader));
    await expectOk({ op: 'set-role', role: 'writer', write: [''] });
    await expectOk({ op: 'set-role', role: 'limited' });
    await expectOk({ op: 'set-user', user: 'root', hash: cheapHash('root'), all: true });
    await expectOk({ op: 'set-user', user: 'noisy', hash: cheapHash('noisy'), roles: ['writer', 'limited'] });
    await expectOk({ op: 'set-user', user: 'calm', hash: cheapHash('calm'), roles: ['writer'] });
    await expectOk({ op: 'access', on: true });
    await expectOk({ op: 'auth', user: 'root', password: 'root' });
  });
  afterEach(async () => {
    await Promise.all(clients.splice(0).map(client => client.close()));
  });
  after(async () => {
    await root.close();
    await cluster.close();
  });
}

async function expectOk(request: object): Promise<void> {
  expect(await root.request(request), JSON.stringify(request)).to.include({ ok: true });
}

async function connectAs(user: string, node = leader): Promise<LineClient> {
  const client = await LineClient.connect(cluster.address(node));
  clients.push(client);
  expect(await client.request({ op: 'auth', user, password: user })).to.include({ ok: true });
  return client;
}

/** The count of each error code, and of `ok` for successes. */
function codesIn(replies: readonly Reply[]): Record<string, number> {
  const codes: Record<string, number> = {};
  for (const { error } of replies) codes[error?.code ?? 'ok'] = (codes[error?.code ?? 'ok'] ?? 0) + 1;
  return codes;
}

async function metricsOf(address: string): Promise<string> {
  const client = await LineClient.connect(address);
  client.sendBytes('GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n');
  return (await client.readUntilClosed()).join('\n');
}

describe(
  'per-user quotas',
  simulated(() => {
    useCluster({});

    it('a user’s watches share one quota per node, and closed watches stop counting', async () => {
      await expectOk({ op: 'set-role', role: 'limited', limits: { rate: 0, watches: 3 } });
      const watch = { op: 'watch', key: '/never' };
      const [first, second, quietClient] = [
        await connectAs('noisy'),
        await connectAs('noisy'),
        await connectAs('calm'),
      ];
      first.send(...Array.from({ length: 3 }, () => watch));
      expect(codesIn(await first.readReplies(3))).to.deep.equal({ ok: 3 });
      const rejected = await second.request(watch);
      expect(rejected.error).to.include({
        code: 'LIMIT_REACHED',
        resource: 'watches',
        limit: 3,
        retry: false,
      });
      quietClient.send(...Array.from({ length: 9 }, () => watch));
      expect(codesIn(await quietClient.readReplies(9))).to.deep.equal({ ok: 9 });
      expect(await first.request({ op: 'unwatch', watch: 1 })).to.include({ ok: true });
      second.send(watch, { op: 'watch', cluster: true });
      expect(codesIn(await second.readReplies(2))).to.deep.equal({ ok: 1, LIMIT_REACHED: 1 });
      await first.close();
      await eventually('the watch quota of a closed connection is released', async () => {
        const { ok } = await second.request(watch);
        return ok;
      });
    });

    long.it(
      'a rate-limited user gets an error that says when to retry, and other users are unaffected',
      async () => {
        await expectOk({ op: 'set-role', role: 'limited', limits: { rate: 5, watches: 0 } });
        const [noisy, quietClient] = [await connectAs('noisy'), await connectAs('calm')];
        const requests = (user: string) =>
          Array.from({ length: 200 }, (_, id) => ({ op: 'set', key: `/${user}/${id}`, value: 'x' }));
        noisy.send(...requests('noisy'));
        quietClient.send(...requests('calm'));
        const [rejected, served] = await Promise.all([noisy.readReplies(200), quietClient.readReplies(200)]);
        expect(codesIn(served)).to.deep.equal({ ok: 200 });
        expect(codesIn(rejected)).to.have.all.keys('ok', 'LIMIT_REACHED');
        const errors = rejected.flatMap(({ error }) => error ?? []);
        expect(errors[0]).to.include({
          resource: 'rate',
          role: 'limited',
          limit: 5,
          definite: true,
          retry: true,
        });
        const waitTimes = errors.map(({ wait }) => Number(wait));
        expect(Math.min(...waitTimes)).to.be.above(0);
        expect(Math.max(...waitTimes)).to.be.within(201, 1_000);
        const startedAt = now();
        noisy.send(...requests('noisy').slice(0, 20));
        expect(codesIn(await noisy.readReplies(20))).to.include.keys('LIMIT_REACHED');
        expect(now() - startedAt, 'a rejection is delayed').to.be.at.least(100);
        expect(await noisy.request('status'), 'questions about the node do not count').to.include({
          ok: true,
        });
      },
    );

    slow.it(
      'a forwarded request counts towards the rate limit only at the node that the client contacted',
      async () => {
        await expectOk({ op: 'set-role', role: 'limited', limits: { rate: 8, watches: 0 } });
        await expectOk({
          op: 'set-user',
          user: 'other',
          hash: cheapHash('other'),
          roles: ['writer', 'limited'],
        });
        const [atFollower, atLeader] = [await connectAs('other', follower), await connectAs('other', leader)];
        const send = async (client: LineClient, count: number) => {
          client.send(...Array.from({ length: count }, () => ({ op: 'set', key: '/a', value: 'x' })));
          return codesIn(await client.readReplies(count));
        };
        await eventually('the follower enforces the rate limit', async () => {
          const { LIMIT_REACHED = 0 } = await send(atFollower, 50);
          return LIMIT_REACHED > 0;
        });
        expect(await send(atLeader, 8), 'at the leader').to.deep.equal({ ok: 8 });
      },
    );

    long.it(
      'the client library backs off when rate-limited, but reports other quota errors at once',
      async () => {
        await expectOk({ op: 'set-role', role: 'limited', limits: { rate: 100, keys: 300 } });
        const client = connect(cluster.address(follower), { user: 'noisy', password: 'noisy' });
        clients.push(client);
        await client.remove({ prefix: '/' });
        await Promise.all(Array.from({ length: 130 }, (_, id) => client.set(`/kept/${id}`, 'x')));
        await expectOk({ op: 'set-role', role: 'limited', limits: { keys: 130 } });
        const error = await failureOf(client.set('/more', 'x'));
        expect(error).to.include({ code: 'LIMIT_REACHED', definite: true, retry: false });
        const env = { RAFTLINE_USER: 'root', RAFTLINE_PASSWORD: 'root' };
        const { out } = await runInProcess(['users', '--usage', '--address', cluster.address(leader)], env);
        expect(out).to.match(/^noisy\twriter,limited\t130 keys\t[\d,]+ bytes\t0 leases\t\d+ sessions?$/m);
      },
    );

    slow.it(
      'a client whose user has reached the session quota falls back to sessionless writes',
      async () => {
        await expectOk({ op: 'set-role', role: 'limited', limits: { rate: 0, keys: 0, sessions: 1 } });
        await expectOk({
          op: 'set-user',
          user: 'busy',
          hash: cheapHash('busy'),
          roles: ['writer', 'limited'],
        });
        for (const key of ['/one', '/two']) {
          const client = connect(cluster.address(leader), { user: 'busy', password: 'busy' });
          clients.push(client);
          expect((await client.set(key, 'x')).mod).to.be.above(0);
        }
        const { users } = await root.request({ op: 'users', usage: true });
        const busyUser = users.find(({ user }: { readonly user: string }) => user === 'busy');
        expect(busyUser).to.include({ keys: 2, sessions: 1 });
      },
    );

    long.it(
      'after losing their leases, `lead` and `register` retry until the user’s lease quota allows new ones',
      async () => {
        await expectOk({ op: 'set-role', role: 'limited', limits: { sessions: 0, leases: 4 } });
        await expectOk({
          op: 'set-user',
          user: 'lasting',
          hash: cheapHash('lasting'),
          roles: ['writer', 'limited'],
        });
        const client = connect(cluster.address(leader), {
          user: 'lasting',
          password: 'lasting',
        });
        clients.push(client);
        const stop = new AbortController();
        let iterations = 0;
        const leadership = client.lead(
          'limits',
          'me',
          ({ signal }) => {
            iterations += 1;
            return new Promise<void>(resolve => signal.addEventListener('abort', () => resolve()));
          },
          { signal: stop.signal },
        );
        const outcome = leadership.then(
          () => undefined,
          (error: unknown) => error,
        );
        const registration = await client.register('limits', { id: 'a', address: '127.0.0.1:1' });
        await eventually('the node is the leader', () => iterations === 1);
        const line = await connectAs('lasting');
        const others = [
          await line.request({ op: 'grant', ttl: 600 }),
          await line.request({ op: 'grant', ttl: 600 }),
        ];
        await expectOk({ op: 'set-role', role: 'limited', limits: { leases: 2 } });
        const { leases } = await root.request({ op: 'leases' });
        const leasesWithKeys = leases.filter(({ keys }: { readonly keys: number }) => keys > 0);
        expect(leasesWithKeys).to.have.length(2);
        for (const { lease } of leasesWithKeys) await expectOk({ op: 'revoke', lease });
        await eventually('both lease grants are rejected', async () => {
          const metrics = await metricsOf(cluster.httpAddress(leader));
          const [, rejected = 0] =
            /^raftline_requests_total\{op="grant",code="LIMIT_REACHED"\} (\d+)/m.exec(metrics) ?? [];
          return Number(rejected) >= 2;
        });
        for (const { lease } of others) await expectOk({ op: 'revoke', lease });
        await eventually(
          'the registration and the leadership are restored',
          () => registration.isThere && iterations === 2,
        );
        expect(registration.failure).to.equal(undefined);
        stop.abort();
        await outcome;
      },
    );
  }),
);

// On real time, because of grpc-js.
describe('the clients of a node', () => {
  useCluster({ transport: 'grpc' });

  long.it('the `clients` request lists each node’s line-protocol, gRPC and HTTP clients', async () => {
    await expectOk({ op: 'set-role', role: 'limited', limits: { rate: 0, watches: 0 } });
    const noisy = await connectAs('noisy', leader);
    noisy.send({ op: 'watch', key: '/never' }, { op: 'watch', cluster: true });
    expect((await noisy.readReply()).ok).to.equal(true);
    const grpc = new GrpcClient(cluster.address(follower));
    const authorization = `Basic ${Buffer.from('calm:calm').toString('base64')}`;
    const metadata = new Metadata();
    metadata.set('authorization', authorization);
    const stream = grpc.stream('Watch', { key: '/never' }, metadata);
    stream.on('error', () => {});
    const { rev } = await root.request('status');
    const stop = new AbortController();
    const url = `http://${cluster.httpAddress(follower)}/keys/never?wait=${rev}&timeout=60000`;
    const waiting = fetch(url, { headers: { authorization }, signal: stop.signal }).catch(() => {});
    try {
      const env = { RAFTLINE_USER: 'root', RAFTLINE_PASSWORD: 'root' };
      const list = async () => {
        const { status, out } = await runInProcess(
          ['clients', '--timeout', '60s', '--address', cluster.address(leader)],
          env,
        );
        expect(status, out).to.equal(0);
        return out
          .trim()
          .split('\n')
          .map(row => row.split('\t'));
      };
      await eventually('all three are listed with their watches', async () => {
        const rows = await list();
        const found = rows.map(([node, , user, , , watches]) => [node, user, watches].join(' '));
        const quietRows = found.filter(row => row === `${follower} calm 1`);
        return found.includes(`${leader} noisy 2`) && quietRows.length === 2;
      });
      const { port } = noisy.socket.address() as AddressInfo;
      const [, , , since = '', rate] = (await list()).find(row => row[1] === `127.0.0.1:${port}`) ?? [];
      expect(since).to.match(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d$/);
      expect(rate).to.match(/^[\d.]+\/s$/);
      const reply = await root.request({ op: 'clients', limit: 1 });
      expect(reply.clients).to.have.length(1);
      expect((await root.request({ op: 'clients', from: reply.next })).clients[0].client).to.equal(
        reply.next,
      );
      expect((await (await connectAs('calm')).request({ op: 'clients' })).error).to.include({
        code: 'DENIED',
        right: 'cluster',
      });
    } finally {
      stream.cancel();
      grpc.close();
      stop.abort();
      await waiting;
    }
  });
});
