import { AsyncLocalStorage } from 'node:async_hooks';
import { tracingChannel } from 'node:diagnostics_channel';
import { inspect } from 'node:util';
import { expect } from 'chai';
import { type Client, connect, type RequestTrace } from '../../../client/client.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const channel = tracingChannel<RequestTrace>('raftline:request');
const caller = new AsyncLocalStorage<string>();

/** Records the events of the channel during each test of the suite. */
function recordEvents() {
  const events: { event: string; caller: string | undefined; message: RequestTrace }[] = [];
  const record = (event: string) => (message: RequestTrace) =>
    void events.push({ event, caller: caller.getStore(), message });
  const names = ['start', 'end', 'asyncStart', 'asyncEnd', 'error'];
  const handlers = Object.fromEntries(names.map(name => [name, record(name)])) as never;
  beforeEach(() => {
    events.length = 0;
    channel.subscribe(handlers);
  });
  afterEach(() => {
    channel.unsubscribe(handlers);
    caller.disable();
  });
  const ended = () => events.filter(({ event }) => event === 'asyncEnd');
  return {
    events,
    ended,
    summaries: () => ended().map(({ message: { op, outcome } }) => `${op} ${outcome}`),
  };
}

describe(
  'the tracing channel',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 3 });
    const { events, ended, summaries } = recordEvents();

    it('a request publishes its events in the context of its caller, before it resolves', async () => {
      const shop = cluster.client(['n1']).namespace('/shop/');
      await Promise.all(['ann', 'bob'].map(name => caller.run(name, () => shop.set(name, '1'))));
      for (const name of ['ann', 'bob']) {
        const own = events.filter(event => event.caller === name);
        expect(own.map(({ event }) => event)).to.deep.equal(['start', 'end', 'asyncStart', 'asyncEnd']);
        const address = cluster.address('n1');
        expect(own[0]?.message).to.include({ op: 'set', key: `/shop/${name}`, address, outcome: 'ok' });
      }
    });

    it('a message has no value or password, even if the reply or the error has one', async () => {
      const client = cluster.client();
      await client.set('/secret', 'hunter2');
      await client.get('/secret');
      const error = await failureOf(client.add('/secret'));
      await failureOf(client.request('set-user', { user: '', password: 'hunter2' }));
      expect(summaries())
        .to.have.length(4)
        .and.include(`add ${(error as { code?: string }).code}`);
      expect(events.filter(({ event }) => event === 'error')).to.have.length(2);
      for (const { message } of events) {
        expect(inspect(message, { depth: null })).not.to.include('hunter2');
        expect(Object.keys(message.error ?? {})).to.deep.equal([]);
      }
    });

    it('each trace ends, also that of a watch and of a request that is aborted or never sent', async () => {
      const client = cluster.client();
      const { rev } = await client.set('/watched', '1');
      for await (const _ of client.watch('/watched', { from: rev })) break;
      const controller = new AbortController();
      const { signal } = controller;
      const pending = [client.get('/a', { signal }), client.watch('/a', { signal }).next()].map(failureOf);
      controller.abort();
      await Promise.all(pending);
      await failureOf(client.get('/a', { timeout: 0 }));
      expect(summaries()).to.deep.equal([
        'set ok',
        'watch ok',
        'get aborted',
        'watch aborted',
        'get BAD_REQUEST',
      ]);
    });

    slow.it('a request that fails over is one trace, which names the node that replied', async () => {
      await cluster.elect('n2');
      const client = cluster.client(['n1', 'n2']);
      await client.ping();
      cluster.node('n1').pause();
      await client.get('/a');
      cluster.node('n1').resume();
      expect(ended().map(({ message }) => message.address)).to.deep.equal(
        ['n1', 'n2'].map(id => cluster.address(id)),
      );
    });
  }),
);

// Simulated sockets and timers have no asynchronous context.
long.describe('the background work of a client', function () {
  this.timeout(120_000);
  const cluster = new TestCluster();
  const { ended, summaries } = recordEvents();
  let grpcAddress: string;

  before(async () => {
    grpcAddress = await freeAddress();
    await cluster.bootstrap({ nodes: 1, grpcListen: parseAddress(grpcAddress) });
  });
  after(() => cluster.close());

  for (const [call, use] of Object.entries({
    request: (client: Client) => client.ping(),
    view: (client: Client) => client.cached('/').ready,
  }))
    it(`calls the option lookup in the context of the first ${call}`, async () => {
      const lookups = new Set<unknown>();
      const { host, port } = parseAddress(cluster.address('n1'));
      const lookup = async () => {
        lookups.add(caller.getStore());
        return [host];
      };
      await using client = connect(`store.test:${port}`, { lookup, timeout: 60_000 });
      await caller.run('first', () => use(client));
      await cluster.node('n1').restart();
      await client.ping();
      expect([...lookups]).to.deep.equal(['first']);
    });

  for (const protocol of ['lines', 'gRPC'])
    it(`does not inherit the context of a request, and calls listeners in that of their owner, over ${protocol}`, async () => {
      const seen = new Map<string, Set<string | undefined>>();
      const note = (name: string) => () =>
        void seen.set(name, (seen.get(name) ?? new Set()).add(caller.getStore()));
      const client = await caller.run('first request', async () => {
        const address = protocol === 'gRPC' ? `grpc://${grpcAddress}` : cluster.address('n1');
        const created = connect(address, { timeout: 60_000 }).namespace(`/${protocol}/`);
        for (const event of ['connected', 'disconnected', 'leader'] as const)
          caller.run(event, () => created.on(event, note(event)));
        // So many reads are sent at once, from within the call.
        await Promise.all(Array.from({ length: 100 }, () => created.get('a')));
        caller.run('settings', () => created.settings('', { size: 0 })).$onChange(note('settings'));
        (
          await caller.run('registration', () =>
            created.register('web', { id: '1', address: 'a:1' }, { ttl: 600 }),
          )
        ).onChange(note('registration'));
        const lock = await caller.run('lost', () => created.lock('job', { ttl: 600 }));
        lock.lost.addEventListener('abort', note('lost'));
        await created.set('size', '1');
        await created.sync();
        const expired = await caller.run('lease', () => created.lease(1));
        expired.lost.addEventListener('abort', note('lease'));
        await created.revoke(expired.id).catch(() => {});
        // On a busy machine, a lease may be lost before its first renewal.
        const isRenewed = () => summaries().some(text => text.startsWith('renew'));
        while (!isRenewed()) {
          const lease = await created.lease(1);
          await eventually('the lease is renewed or lost', () => isRenewed() || !lease.isHeld);
        }
        await created.remove(lock.key);
        return created;
      });
      try {
        await cluster.node('n1').restart();
        await client.register('web', { id: '1', address: 'successor:1' }, { ttl: 600 });
        for (const name of [
          'connected',
          'disconnected',
          'leader',
          'settings',
          'registration',
          'lost',
          'lease',
        ])
          await eventually(`the listener for ${name} was called`, () => seen.has(name));
      } finally {
        await client.close();
      }
      for (const [name, callers] of seen) expect([...callers], name).to.deep.equal([name]);
      const inherited = ended()
        .filter(event => event.caller !== undefined)
        .map(({ message }) => message.op);
      expect(inherited).to.include('get').and.not.include('renew').and.not.include('watch');
    });
});
