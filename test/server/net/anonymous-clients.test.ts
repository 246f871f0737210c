import { once } from 'node:events';
import { request as httpRequest, type RequestOptions } from 'node:http';
import { expect } from 'chai';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { eventually } from '../../shared/cluster.ts';
import { logIn as enableAccessControl } from '../../shared/features.ts';
import { methodOf } from '../../shared/grpc-client.ts';
import { long } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { simulated } from '../../shared/simulated.ts';
import { framed, openCall, replySize, SmallHeapNode, stringFields } from '../../shared/small-heap-node.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { LIST_SERVICES, REFLECTION } from '../api/grpc/raw-calls.ts';
import { sendHttp } from '../api/http/http-client.ts';
import { type Field, headers } from './http2-frames.ts';

const VALUE = 'v'.repeat(900_000);
const PUT = '/etcdserverpb.KV/Put';
const DEADLINE_MS = 30_000;

const basic = (user: string, password = user): string =>
  `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;

long.describe('unauthenticated clients', function () {
  this.timeout(180_000);
  let node: SmallHeapNode;

  async function logIn(user: string): Promise<LineClient> {
    const client = await node.lines();
    expect((await client.request({ op: 'auth', user, password: user }, DEADLINE_MS)).ok).to.equal(true);
    return client;
  }

  /** Adds a user whose password is its name, hashed at the normal cost. */
  async function addUser(user: string): Promise<void> {
    const request = { op: 'set-user', user, password: user, all: true };
    expect((await (await logIn('root')).request(request, DEADLINE_MS)).ok).to.equal(true);
  }

  function authenticate(name: string, password: string): Promise<Response> {
    const body = JSON.stringify({ name, password });
    return fetch(`http://${node.address('etcd')}/v3/auth/authenticate`, { method: 'POST', body });
  }

  /** Whether an HTTP request succeeds on a new connection. One that `fetch` reuses may already be logged in. */
  async function succeedsOnNewConnection(url: string, options: RequestOptions, body = ''): Promise<boolean> {
    const [response] = await once(httpRequest(url, { ...options, agent: false }).end(body), 'response');
    return response.resume().statusCode === 200;
  }

  before(async () => {
    node = await SmallHeapNode.start();
    const client = await node.lines();
    await client.request({ op: 'set-user', user: 'root', hash: cheapHash('root'), all: true });
    await client.request({ op: 'auth', user: 'root', password: 'root' });
    expect((await client.request({ op: 'access', on: true })).ok).to.equal(true);
  });
  afterEach(() => node.closeConnections());
  after(() => node.stop());

  type Closable = { once(event: 'close', listener: () => void): unknown };
  const halfMessage = framed(Buffer.alloc(2_000_000)).subarray(0, 1_500_000);
  const manyCalls = (port: 'etcd' | 'grpc', path: string, count: number) => (): Closable => {
    const session = node.http2(port);
    for (let n = 0; n < count; n += 1) openCall(session, path);
    return session;
  };
  const halfCall = (port: 'etcd' | 'grpc', path: string) => (): Closable => {
    const session = node.http2(port);
    openCall(session, path).write(halfMessage);
    return session;
  };
  /** Each opens one connection that makes the node hold more than a megabyte. */
  const FLOODS: Readonly<Record<string, () => Closable>> = {
    'half-sent lines': () => node.send('lines', ' '.repeat(1_000_000)).resume(),
    'half-sent gRPC requests': halfCall('grpc', methodOf('Set').definition.path),
    'half-sent etcd requests': halfCall('etcd', PUT),
    'half-sent JSON requests': () => {
      const head = 'POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2000000\r\n\r\n';
      return node.send('etcd', `${head}{"value":"${'v'.repeat(1_500_000)}`).resume();
    },
    'idle etcd watch streams': manyCalls('etcd', '/etcdserverpb.Watch/Watch', 500),
    'idle gRPC streams': () => {
      const session = node.http2('grpc');
      for (let n = 0; n < 40; n += 1) openCall(session, REFLECTION).resume().write(LIST_SERVICES);
      return session;
    },
    'lease renewals': () => {
      const session = node.http2('etcd');
      const renewals = Buffer.concat(Array<Buffer>(20_000).fill(framed(Buffer.from([8, 1]))));
      openCall(session, '/etcdserverpb.Lease/LeaseKeepAlive').write(renewals);
      return session;
    },
  };

  for (const [description, open] of Object.entries(FLOODS)) {
    it(`${description} are limited by a separate budget, so authenticated users are still served`, async () => {
      const user = await logIn('root');
      let closed = 0;
      for (let n = 0; n < 40; n += 1) {
        open().once('close', () => {
          closed += 1;
        });
      }
      await eventually('those beyond the budget are closed', () => closed >= 20);
      for (const client of [user, await logIn('root')]) {
        const reply = await client.request({ op: 'set', key: '/a', value: VALUE }, DEADLINE_MS);
        expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      }
      await eventually(
        'the budget of users is untouched',
        async () => (await node.metric('raftline_received_bytes')) === 0,
      );
    });
  }

  const pipelined = (port: 'http' | 'etcd', path: string) =>
    [port, `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`.repeat(1_500)] as const;
  const multiplexed = (path: string, flags: number) => {
    const fields: Field[] = [
      [':method', 'POST'],
      [':scheme', 'http'],
      [':path', path],
    ];
    const streams = Array.from({ length: 1_000 }, (_, index) => headers(2 * index + 1, fields, flags));
    return ['etcd', Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), ...streams])] as const;
  };
  /** What each connection sends. It fits into one read, and asks for a thousand responses or more. */
  const BURSTS = {
    'pipelined requests to the HTTP port': pipelined('http', '/metrics'),
    'pipelined requests to the etcd port': pipelined('etcd', '/version'),
    'open HTTP/2 requests': multiplexed('/v3/watch', 0),
  };

  for (const [description, [port, burst]] of Object.entries(BURSTS)) {
    it(`${description} on 150 connections at once do not fill the heap`, async () => {
      const user = await logIn('root');
      const sockets = Array.from({ length: 150 }, () => node.send(port, '').resume());
      await eventually('all are accepted', async () => (await user.request('status')).connections > 150);
      for (const socket of sockets) socket.write(burst);
      await eventually('all are served or closed', () =>
        sockets.every(socket => socket.bytesRead > 0 || socket.destroyed),
      );
      const reply = await user.request(
        { op: 'set', key: '/a', value: VALUE, timeout: DEADLINE_MS },
        DEADLINE_MS,
      );
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      expect(await node.metric('nodejs_heap_size_used_bytes')).to.be.below(128 * 1_048_576);
    });
  }

  it('many clients can each send a large request right after their login', async () => {
    await addUser('lines');
    const write = async () => {
      const client = await node.lines();
      client.send(
        { op: 'auth', user: 'lines', password: 'lines' },
        { op: 'set', key: '/a', value: VALUE, timeout: DEADLINE_MS },
      );
      return client.readReplies(2, DEADLINE_MS);
    };
    for (const reply of (await Promise.all(Array.from({ length: 24 }, write))).flat())
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
  });

  it('the first calls on a gRPC connection may carry large requests', async () => {
    await addUser('grpc');
    const { path, requestSerialize } = methodOf('Set').definition;
    const request = framed(requestSerialize({ key: '/a', value: VALUE, timeout: DEADLINE_MS }));
    const session = node.http2('grpc');
    const write = () => replySize(openCall(session, path, { authorization: basic('grpc') }).end(request));
    expect(await Promise.all(Array.from({ length: 24 }, write))).to.not.include(-1);
  });

  it('an etcd connection with a token can have thousands of streams', async () => {
    const { token } = (await (await authenticate('root', 'root')).json()) as { token: string };
    const session = node.http2('etcd');
    for (let n = 0; n < 2_000; n += 1) openCall(session, '/etcdserverpb.Watch/Watch', { token });
    const request = framed(stringFields('/a', VALUE));
    expect(await replySize(openCall(session, PUT, { token }).end(request))).to.be.above(0);
  });

  it('password guesses are throttled on every port, while tokens and open connections keep working', async () => {
    await addUser('victim');
    const { token } = (await (await authenticate('victim', 'victim')).json()) as { token: string };
    const { path, requestSerialize } = methodOf('Get').definition;
    const get = (session: ReturnType<SmallHeapNode['http2']>) =>
      replySize(
        openCall(session, path, { authorization: basic('victim') }).end(
          framed(requestSerialize({ key: '/b' })),
        ),
      );
    const session = node.http2('grpc');
    expect(await get(session)).to.be.above(0);

    let guesses = 0;
    const guess = (guessingSession: ReturnType<SmallHeapNode['http2']>) => {
      guesses += 1;
      const call = openCall(guessingSession, path, { authorization: basic('victim', `guess ${guesses}`) });
      return replySize(call.end(framed(requestSerialize({ key: '/b' }))));
    };
    /** Sends 50 guesses, and resolves when the first is rejected, which means that the login queue is full. */
    const fillQueue = () => {
      // A new connection each time, because the node evicts an anonymous one that holds many calls.
      const guessingSession = node.http2('grpc');
      return Promise.race(Array.from({ length: 50 }, () => guess(guessingSession)));
    };
    const attempts: Readonly<Record<string, () => Promise<boolean>>> = {
      lines: async () =>
        (await (await node.lines()).request({ op: 'auth', user: 'victim', password: 'victim' }, DEADLINE_MS))
          .ok,
      gRPC: async () => (await get(node.http2('grpc'))) > 0,
      HTTP: () =>
        succeedsOnNewConnection(`http://${node.address('http')}/keys/`, {
          headers: { authorization: basic('victim') },
        }),
      etcd: () =>
        succeedsOnNewConnection(
          `http://${node.address('etcd')}/v3/auth/authenticate`,
          { method: 'POST' },
          JSON.stringify({ name: 'victim', password: 'victim' }),
        ),
    };
    for (const [port, attempt] of Object.entries(attempts)) expect(await attempt(), port).to.equal(true);
    for (const [port, attempt] of Object.entries(attempts)) {
      // Retry, because the rate limit occasionally admits an attempt. Unthrottled, every attempt would succeed.
      await eventually(`the right password is throttled among guesses over ${port}`, async () => {
        await fillQueue();
        return !(await Promise.race([attempt().catch(() => false), fillQueue().then(() => false)]));
      });
    }
    expect(await get(session)).to.be.above(0);
    expect((await node.get('/keys/', { authorization: `Bearer ${token}` })).status).to.equal(200);
    await logIn('root');
  });
});

describe(
  'a login over HTTP',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1, http: ANY_PORT });

    it('a password that is too long is rejected without being verified', async () => {
      await enableAccessControl(cluster, {});
      const authorization = basic('root', 'p'.repeat(10_000));
      const { text } = await sendHttp(cluster.httpAddress('n1'), '/keys/a', { headers: { authorization } });
      expect(text).to.include('too long');
    });
  }),
);

describe('the connection limit with access control on', () => {
  long.it(
    'a new client evicts an idle unauthenticated connection, but not one authenticated by a certificate',
    async () => {
      const certificates = await TestCertificates.make();
      const cluster = new TestCluster();
      cluster.connect = address => certificates.connect(address, 'n1');
      const clients: LineClient[] = [];
      try {
        await cluster.start('n1', { security: certificates.security('n1'), maxConnections: 6 });
        await cluster.initialise('n1');
        const connect = async (name?: string) => {
          const client = await certificates.connect(cluster.address('n1'), name);
          clients.push(client);
          return client;
        };
        const withCertificate = await connect('n1');
        const root = { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true };
        await eventually('the node accepts a user', async () => (await withCertificate.request(root)).ok);
        expect((await withCertificate.request({ op: 'access', on: true })).ok).to.equal(true);
        for (let n = 0; n < 6; n += 1) await (await connect()).request('ping');
        const auth = { op: 'auth', user: 'root', password: 'root' };
        await eventually('a user gets a slot', async () => (await (await connect()).request(auth)).ok);
        expect((await withCertificate.request({ op: 'get', key: '/a' })).ok).to.equal(true);
      } finally {
        await Promise.all(clients.map(client => client.close()));
        await cluster.close();
        certificates.remove();
      }
    },
  );
});
