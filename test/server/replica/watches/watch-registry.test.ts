import { expect } from 'chai';
import { OBJECT_BYTES } from '../../../../server/memory/sizes.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { failed } from '../../../../src/wire/reply.ts';
import { FakeClient, FakeStream, WatchingNode } from '../fake-client.ts';
import { ANN, Call, ROOT } from '../fake-node.ts';

const CLUSTER = { cluster: true };

describe('opening and closing watches', () => {
  let node: WatchingNode;
  let client: FakeClient;

  beforeEach(() => {
    node = new WatchingNode();
    client = new FakeClient();
  });

  /** Lets Ann read the key /a and everything below it, in at most two watches. */
  function limitAnn(): void {
    node.turnAccessControlOn();
    node.apply(
      { op: 'set-role', role: 'reader', read: ['/a'], limits: { watches: 2 }, by: ROOT },
      { op: 'set-user', user: 'ann', roles: ['reader'], by: ROOT },
    );
  }

  const asAnn = (from: FakeClient, fields: object = { key: '/a' }) =>
    node.watch(from, fields, { login: ANN });

  it('each watch of a connection has its own id, and a cancelled one gets nothing more', () => {
    expect([node.watch(client), node.watch(client, CLUSTER)].map(({ fields }) => fields.watch)).to.deep.equal(
      [1, 2],
    );
    expect(node.watches.countOf(client)).to.equal(2);
    const results = [1, 2, 1].map(watch => node.watch(client, { op: 'unwatch', watch }).result);
    node.watch(new FakeClient());
    node.write();
    node.watches.onClusterChange([]);
    expect([results, client.log, node.watches.count]).to.deep.equal([
      ['ok', 'ok', 'BAD_REQUEST'],
      'cluster',
      1,
    ]);
  });

  it('open watches are in the ledger, and those on the same keys pay once for their group', () => {
    const { watchers } = node.ledger.accounts;
    const sizes = [{ key: '/a' }, { key: '/a' }].map(fields => node.watch(client, fields) && watchers.bytes);
    expect(sizes[1]).to.equal((sizes[0] ?? 0) + OBJECT_BYTES.watcher);
    for (const watch of [1, 2]) node.watch(client, { op: 'unwatch', watch });
    expect(watchers.bytes).to.equal(0);
  });

  it('a full node opens watches for as long as they fit', () => {
    node.ledger.accounts.watchers.set(node.heap.capacityBytes / 64);
    node.ledger.accounts.keys.set(0.93 * node.heap.capacityBytes - node.memory.usedBytes - 1);
    expect([node.watch(client).result, node.watch(client).result]).to.deep.equal(['ok', 'BUSY']);
  });

  it('a few watches are opened and stay open, however full the heap is', () => {
    node.ledger.accounts.keys.set(0.96 * node.heap.capacityBytes);
    node.watch(client);
    node.watches.afterReadyCycle();
    expect(node.watches.count).to.equal(1);
  });

  for (const [subject, account] of [
    ['the state', 'keys'],
    ['a long removal', 'removals'],
  ] as const)
    it(`only as many watches are closed as ${subject} needs the memory of`, () => {
      node.ledger.accounts.watchers.set(node.heap.capacityBytes / 64);
      for (const key of ['/a', '/b', '/c']) node.watch(client, { key });
      node.ledger.accounts[account].set(0.95 * node.heap.capacityBytes - node.memory.usedBytes + 1);
      if (account === 'removals') {
        node.watches.afterReadyCycle();
        expect(node.watches.count, 'a reserve alone closes none').to.equal(3);
        node.memory.update(0, true);
      }
      node.watches.afterReadyCycle();
      expect([node.watches.count, client.log]).to.deep.equal([2, 'BUSY']);
    });

  it('when a snapshot needs the memory of the roles, watches of keys can be resumed and are not denied', () => {
    limitAnn();
    asAnn(client);
    asAnn(client, CLUSTER);
    node.store.access = node.store.access.withoutRoles();
    node.watches.evictAll();
    expect({ log: client.log, count: node.watches.count }).to.eql({ log: 'cluster BUSY', count: 1 });
    expect(client.pushed.at(-1)?.closed).to.include({ resume: node.store.rev + 1 });
  });

  it('the watches of a closing connection have different ids too', () => {
    client.isClosed = true;
    expect([node.watch(client), node.watch(client)].map(({ fields }) => fields.watch)).to.deep.equal([1, 2]);
  });

  it('a forwarded watch is rejected', () => {
    const call = new Call();
    node.watches.watch({ op: 'watch', prefix: '' }, call);
    expect(call.result).to.equal('BAD_REQUEST');
  });

  it('a watch can start at revision 0 or at the next one, but not before the cluster was restored', () => {
    node.write(2);
    const resultFrom = (from: number) => node.watch(client, { prefix: '', from }).result;
    expect([0, 3, 4].map(resultFrom)).to.deep.equal(['ok', 'ok', 'FUTURE_REV']);
    node.store.history.restoreInherited(1);
    expect([1, 2].map(resultFrom)).to.deep.equal(['COMPACTED', 'ok']);
  });

  it('a future revision is worth a retry only at a follower without read barriers', () => {
    node.hasHeartbeats = false;
    expect(node.watch(client, { prefix: '', from: 2 }).fields.retry).to.equal(false);
    node.follow('n2');
    expect(node.watch(client, { prefix: '', from: 2 }).fields.retry).to.equal(true);
  });

  it('events have the previous value and the author only on request', () => {
    const detailed = new FakeClient();
    node.watch(client);
    node.watch(detailed, { prefix: '', prev: true, who: true });
    node.apply({ op: 'set', key: '/a', value: '', who: 'web' });
    node.write(0);
    const summary = ({ pushed }: FakeClient) => [pushed[0]?.user, pushed[0]?.events[0].prev];
    expect([client, detailed].map(summary)).to.deep.equal([
      [undefined, undefined],
      ['web', null],
    ]);
  });

  it('a watch needs permission for exactly its keys, and ends when that is revoked', () => {
    limitAnn();
    expect(node.watch(client, CLUSTER).result).to.equal('UNAUTHENTICATED');
    expect([{ key: '/b' }, { prefix: '/' }].map(fields => asAnn(client, fields).result)).to.deep.equal([
      'DENIED',
      'DENIED',
    ]);
    asAnn(client);
    asAnn(client, CLUSTER);
    node.write();
    const { rev } = node.store;
    node.apply({ op: 'set-user', user: 'ann', roles: [], by: ROOT });
    node.write();
    node.apply({ op: 'remove-user', user: 'ann', by: ROOT });
    node.write();
    expect([client.log, node.watches.count]).to.deep.equal([`cluster ${rev} DENIED UNAUTHENTICATED`, 0]);
  });

  it('a user’s quota covers all connections, and is freed by unwatch and by a disconnection', () => {
    limitAnn();
    const other = new FakeClient();
    const attempts = (from: FakeClient) =>
      [asAnn(from), asAnn(from), asAnn(from, CLUSTER)].map(({ result }) => result).join();
    expect(attempts(client)).to.equal('ok,ok,LIMIT_REACHED');
    node.watch(client, { op: 'unwatch', watch: 1 });
    expect(attempts(other)).to.equal('ok,LIMIT_REACHED,LIMIT_REACHED');
    client.listener?.onClose();
    client.listener?.onClose();
    expect(attempts(other)).to.equal('ok,LIMIT_REACHED,LIMIT_REACHED');
    other.listener?.onClose();
    expect(attempts(new FakeClient())).to.equal('ok,ok,LIMIT_REACHED');
  });

  it('a client that disconnects before its watches have started leaves no watch and uses no quota', () => {
    limitAnn();
    const starts: ((() => void) | undefined)[] = [];
    for (const fields of [{ key: '/a' }, CLUSTER])
      node.watch(client, fields, { login: ANN, reply: (_, onSent) => starts.push(onSent) });
    client.listener?.onClose();
    for (const start of starts) start?.();
    asAnn(Object.assign(new FakeClient(), { isClosed: true }));
    expect([node.watches.count, client.log]).to.deep.equal([0, '']);
    const other = new FakeClient();
    expect([asAnn(other).result, asAnn(other).result]).to.deep.equal(['ok', 'ok']);
  });

  it('only a stream with a watch is acknowledged early, for the next revision, under access control', () => {
    const [stream, fresh] = [new FakeStream(), new FakeStream()];
    node.write();
    for (const each of [client, stream]) node.watch(each, { key: '/b' }, { login: ROOT });
    node.watch(stream, { key: '/a', from: 2 }, { login: ROOT });
    expect(node.clock.timers.size, 'without access control').to.equal(0);
    limitAnn();
    node.barriers = [];
    const next = node.store.rev + 1;
    const calls = (
      [
        [client, next],
        [fresh, next],
        [stream, 1],
        [stream, next],
      ] as const
    ).map(([each, from]) => asAnn(each, { key: '/a', from }));
    expect(calls.map(({ result }) => result).join()).to.equal('pending,pending,pending,ok');
  });

  it('a failed barrier closes only the early watches that are still open', () => {
    limitAnn();
    const stream = new FakeStream();
    for (let n = 0; n < 3; n += 1)
      node.watch(stream, { key: '/a', from: node.store.rev + 1 }, { login: ROOT });
    node.watch(stream, { op: 'unwatch', watch: 2 });
    node.barriers = [];
    node.clock.advance(10);
    expect(node.barriers).to.have.length(1);
    node.barriers[0]?.responder.reply(failed(failure('NO_LEADER', '')));
    expect([stream.log, node.watches.count]).to.deep.equal(['NO_LEADER', 1]);
  });

  it('a cluster watch gets each change, which postpones its progress message, and ends if it is not read', () => {
    const slow = new FakeClient(1);
    for (const each of [client, slow]) node.watch(each, CLUSTER);
    node.clock.time = 9_000;
    node.watches.onClusterChange([]);
    node.sweepAt(10_000);
    expect([client.log, slow.log]).to.deep.equal(['cluster cluster', 'cluster SLOW_CONSUMER']);
    expect(slow.pushed[1]?.closed).to.have.all.keys('code', 'message');
  });

  it('a watch that loses its permission before its reply is sent gets no event, and ends after the reply', () => {
    limitAnn();
    const starts: ((() => void) | undefined)[] = [];
    node.watch(client, { key: '/a' }, { login: ANN, reply: (_, onSent) => starts.push(onSent) });
    node.apply({ op: 'set-user', user: 'ann', roles: [], by: ROOT });
    node.write();
    expect(client.log).to.equal('');
    starts[0]?.();
    node.write();
    expect([client.log, node.watches.count]).to.deep.equal(['DENIED', 0]);
  });

  it('a shutdown in the middle of a revision tells each key watch where to resume', () => {
    const [slow, late] = [new FakeClient(1), new FakeClient()];
    for (const each of [client, slow, client]) node.watch(each);
    node.watch(client, CLUSTER);
    node.write(2);
    node.set(3);
    node.watch(late);
    node.clock.cost = 4;
    node.clock.step();
    for (const each of [slow, client, late]) each.listener?.onShutDown();
    const resumes = ({ pushed }: FakeClient) =>
      pushed.filter(({ closed }) => closed).map(({ closed }) => closed.resume);
    expect([slow, client, late].map(resumes)).to.deep.equal([[2], [4, 3, undefined], [6]]);
    expect(client.log).to.equal('cluster 1 1 2 2 3 SHUTTING_DOWN SHUTTING_DOWN SHUTTING_DOWN');
  });
});
