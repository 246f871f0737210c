/**
 * Runs operations against a large prefix on a small real heap, for each kind of data under each policy setting (see
 * docs/design/memory.md). `every-operation.test.ts` varies the request; this test varies what the request meets.
 *
 * A situation takes many seconds, so by default only those run that have failed before. `SITUATIONS` says how many
 * others `SEED` chooses, and `LOADS` how many loads of the operation table run in each. Either may be `all`.
 */

import type { ClientHttp2Session, IncomingHttpHeaders } from 'node:http2';
import { expect } from 'chai';
import { OUTLINE_NAME } from '../../../config/document/outline.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { eventually } from '../../shared/cluster.ts';
import { full, long } from '../../shared/long.ts';
import { FLAGS_WITH_BALLAST } from '../../shared/recommended-heap.ts';
import { framed, openCall, replySize, stringFields } from '../../shared/small-heap-node.ts';
import { allLoads, describeLoad, sendOnce } from './workloads/load.ts';
import { ProbedNode, TIMEOUT_MS } from './workloads/probed-node.ts';
import { isRefusal, sendCalls } from './workloads/senders.ts';
import {
  allSituations,
  DATA_KINDS,
  DATA_PREFIX,
  POLICIES,
  PREFIX,
  REQUIRED_KEY,
  type Situation,
  writesOf,
} from './workloads/situations.ts';
import { FIXTURE } from './workloads/workload.ts';

const { SEED = 1, SITUATIONS = 0, LOADS = 3 } = process.env;

/** The last key that the data of any situation can have. */
const END_OF_DATA = `${DATA_PREFIX}\u{10ffff}`;

/** Requests whose work grows with the data of the prefix. They add no data, so a full node must answer them too. */
const READS_AND_REMOVALS = [
  { op: 'validate', prefix: PREFIX, after: END_OF_DATA },
  { op: 'remove', key: REQUIRED_KEY },
  { op: 'txn', dryRun: true, then: [{ op: 'remove', prefix: DATA_PREFIX }] },
];

long.describe('a large prefix on a small heap', function () {
  this.timeout(LOADS === 'all' ? 0 : 3 * TIMEOUT_MS);
  const rng = new Rng(Number(SEED));
  const choose = <T>(items: readonly T[], count: string | number) =>
    count === 'all' ? items : rng.shuffled(items).slice(0, Number(count));
  const loads = allLoads();
  let node: ProbedNode;

  beforeEach(async () => {
    node = new ProbedNode();
    await node.start({ largeValues: 0 });
  });
  afterEach(() => node.stop());

  /** A policy may reject a request, but nothing else may. */
  async function expectVerdict(request: object): Promise<void> {
    const { error } = await node.send(request);
    if (error !== undefined) expect(error, error.message).to.have.property('rule');
  }

  /** The cases that always run, followed by a sample of all. */
  const casesOf = <T>(always: T, all: readonly T[]) =>
    SITUATIONS === 'all' ? all : [always, ...choose(all, SITUATIONS)];

  for (const situation of casesOf<Situation>(
    { data: 'small nested keys', policy: 'a required key' },
    allSituations(),
  )) {
    const chosenLoads = choose(loads, LOADS);
    it(`a node survives ${situation.data} under a policy with ${situation.policy}`, async () => {
      await node.acceptAll([{ op: 'set', key: REQUIRED_KEY, value: 'shop' }, ...writesOf(situation.data)]);
      await node.accept({ op: 'set-policy', prefix: PREFIX, ...POLICIES[situation.policy] });

      await expectVerdict({ op: 'set', key: PREFIX + OUTLINE_NAME, value: '{"data":"object"}' });
      await node.accept({ op: 'set', key: '/unrelated', value: '' });
      for (const load of chosenLoads)
        expect([...(await sendOnce(node, load))].filter(isRefusal), describeLoad(load)).to.eql([]);
      node.closeConnections();

      await node.fillWithData('/unrelated/');
      for (const request of READS_AND_REMOVALS) await expectVerdict(request);
      await node.removeAll();
    });
  }

  full.it(
    'a full node survives concurrent validations of values that grow twentyfold when they are parsed',
    async () => {
      const value = `[${Array(300_000).fill('{}')}]`;
      const lists = { properties: { list: { items: { type: 'object' } } } };
      const schema = JSON.stringify({ anyOf: [lists, { required: ['absent'] }] });
      const prefixes = [0, 1, 2, 3].map(n => `${PREFIX}${n}/`);
      for (const prefix of prefixes)
        await node.acceptAll([
          { op: 'set', key: `${prefix}list`, value },
          { op: 'set', key: `${prefix}other`, value: '' },
          { op: 'set-policy', prefix, schema },
        ]);
      await node.fillWithData('/unrelated/');
      await Promise.all(prefixes.map(prefix => node.accept({ op: 'remove', key: `${prefix}other` })));
      const replies = await Promise.all(prefixes.map(prefix => node.accept({ op: 'validate', prefix })));
      for (const reply of replies) expect(reply).to.deep.include({ violations: [] });
    },
  );

  full.it('a full node validates a value of objects whose names are large integers', async () => {
    const item = `{"1000":[${Array(5).fill('[]')}],"2500":0,"${'n'.repeat(250)}":0}`;
    const schema = JSON.stringify({ properties: { list: { items: { type: 'object' } } } });
    await node.accept({ op: 'set-policy', prefix: PREFIX, schema });
    await node.fillWithData('/unrelated/');
    const value = `[${Array(3_000).fill(item)}]`;
    const reply = await node.accept({ op: 'validate', key: `${PREFIX}list`, value });
    expect(reply).to.deep.include({ violations: [] });
  });

  full.it('a full node validates a value against patterns whose programs exceed its heap', async () => {
    const membersWith = (memberOf: (n: number) => unknown) =>
      Object.fromEntries(Array.from({ length: 400 }, (_, n) => [`m${n}`, memberOf(n)]));
    const schema = JSON.stringify({ properties: membersWith(n => ({ pattern: `^.{1,${1_000 - n}}$` })) });
    await node.accept({ op: 'set-policy', prefix: PREFIX, schema });
    await node.fillWithData('/unrelated/');
    const value = JSON.stringify(membersWith(() => 'x'));
    const reply = await node.accept({ op: 'validate', key: PREFIX.slice(0, -1), value });
    expect(reply).to.deep.include({ violations: [] });
  });

  full.it(
    'a node validates against patterns that RE2 would expand to half a million instructions',
    async () => {
      const [letters = '', groups] = ['ab', '()'].map(part => `(?:${part.repeat(240)}){1,1000}`);
      for (const pattern of [letters, `(?:${letters}){0,}`, groups, letters.replace('){', ')\\Q\\E{')]) {
        const schema = JSON.stringify({ properties: { name: { pattern: `^${pattern}$` } } });
        await node.accept({ op: 'set-policy', prefix: PREFIX, schema });
        const { error } = await node.send({ op: 'set', key: REQUIRED_KEY, value: 'shop' });
        expect(error).to.include({ rule: 'pattern' });
      }
    },
  );

  full.it('a full node refuses to load a schema that takes 200 times the memory of its text', async () => {
    const schema = JSON.stringify({ allOf: Array(85_000).fill({}) });
    await node.accept({ op: 'set', key: REQUIRED_KEY, value: 'shop' });
    await node.accept({ op: 'set-policy', prefix: PREFIX, schema });
    await node.fillWithData('/unrelated/');
    const { violations } = await node.accept({ op: 'validate', key: REQUIRED_KEY, value: 'shop' });
    expect(JSON.stringify(violations)).to.include('no memory to load the schema');
    const { error } = await node.send({ op: 'set-policy', prefix: '/other/', schema });
    expect(error).to.include({ code: 'NO_SPACE' });
    expect(await node.accept({ op: 'remove', prefix: PREFIX })).to.include({ removed: 1 });
  });

  full.it('a node searches many deeply nested values for plain text at once', async () => {
    await node.accept({ op: 'set-policy', prefix: PREFIX, ...POLICIES['encrypted members'] });
    const value = `${'{"":'.repeat(140_000)}[${Array(60).fill(0)}]${'}'.repeat(140_000)}`;
    await Promise.all(
      Array.from({ length: 12 }, (_, n) => node.accept({ op: 'set', key: `${PREFIX}${n}`, value })),
    );
  });

  full.it(
    'a full node answers lines with hundreds of thousands of objects, whether or not they are valid',
    async () => {
      const removal = { op: 'remove', key: 'k', if: Array(128).fill({ mod: 0 }) };
      const valid = {
        op: 'txn',
        large: true,
        then: Array(24).fill({ op: 'txn', then: Array(128).fill(removal) }),
      };
      await node.accept(valid);
      await node.fillWithData('/unrelated/');
      const invalid = { op: 'txn', large: true, then: Array(1_300).fill(Array(1_000).fill({})) };
      for (const { error } of await Promise.all(
        [invalid, valid, valid, valid, valid].map(line => node.send(line)),
      ))
        expect(error?.code).to.be.oneOf([undefined, 'BUSY']);
      const names = Object.fromEntries(Array.from({ length: 360_000 }, (_, n) => [`_${n.toString(36)}`, 0]));
      expect((await node.send({ op: 'txn', large: true, ...names })).error).to.include({ code: 'BUSY' });
      // The first line of a connection may be the handshake of a peer.
      expect((await node.send({ ...invalid, op: 'peer' })).error).to.include({ code: 'BUSY' });
    },
  );

  full.it(
    'a full node keeps hundreds of thousands of tiny events for etcd watchers that do not read',
    async () => {
      const [connections, watchesEach] = [12, 500];
      await node.accept({ op: 'set', key: 'k', value: '' });
      await node.fillWithData('/unrelated/');
      await node.accept({ op: 'remove', prefix: '/unrelated/filler/1' });
      const create = framed(stringFields(stringFields('k').toString()));
      for (let count = 0; count < connections; count += 1)
        openCall(node.connectEtcd(0), '/etcdserverpb.Watch/Watch').write(
          Buffer.concat(Array(watchesEach).fill(create)),
        );
      const status = () => node.accept({ op: 'status' });
      await eventually(
        'the watches have started',
        async () => (await status()).watches > connections * watchesEach,
      );
      // Each connection takes up to 1 MiB of unread output.
      while ((await status()).memory.replies < connections * 1_000_000)
        await node.accept({ op: 'set', key: 'k', value: '' });
    },
  );

  full.it('a full node answers repeated bursts of renewals on a hundred streams', async () => {
    await node.fillWithData('/unrelated/');
    const renewals = Array(1_024).fill({ ID: FIXTURE.lease });
    const send = () => sendCalls(node, 'etcdserverpb.Lease/LeaseKeepAlive', renewals, TIMEOUT_MS);
    // Whether a burst meets an incremental collection is a matter of timing.
    for (let round = 0; round < 4; round += 1) {
      const results = await Promise.all(Array.from({ length: 100 }, send));
      expect([...new Set(results.flat())].filter(result => !isRefusal(result))).to.eql(['ok']);
      node.closeConnections();
    }
  });

  for (const [name, requestAt] of [
    ['renewals', (id: number) => ({ op: 'renew', lease: FIXTURE.lease, id })],
    ['removals', (id: number) => ({ op: 'remove', key: 'absent', id })],
    ['help texts behind a read', (id: number) => (id === 0 ? { op: 'get', key: 'k' } : 'help')],
    ['errors behind a renewal', (id: number) => (id === 0 ? { op: 'renew', lease: FIXTURE.lease } : '{')],
  ] as const)
    full.it(`a full node survives 200 connections that each pipeline a thousand ${name}`, async () => {
      await node.fillWithData('/unrelated/');
      const requests = [...Array.from({ length: 1_000 }, (_, id) => requestAt(id)), { op: 'quit' }];
      const text = requests
        .map(line => `${typeof line === 'string' ? line : JSON.stringify(line)}\n`)
        .join('');
      const clients = await Promise.all(Array.from({ length: 200 }, () => node.connectLines()));
      for (const { socket } of clients) socket.removeAllListeners('data').resume().write(text);
      await Promise.all(clients.map(({ closed }) => closed));
      await node.accept({ op: 'status' });
    });

  full.it('a full node creates or rejects each of a burst of new watches on a hundred streams', async () => {
    await node.fillWithData('/unrelated/');
    const requests = Array(1_024).fill({ createRequest: { key: Buffer.from('k') } });
    const send = () => sendCalls(node, 'etcdserverpb.Watch/Watch', requests, TIMEOUT_MS);
    const results = (await Promise.all(Array.from({ length: 100 }, send))).flat();
    expect(results.length).to.equal(100 * requests.length);
    // About two thirds of them fit.
    expect([...new Set(results)]).to.have.members(['ok', 'etcdserver: too many requests']);
    await node.accept({ op: 'status' });
  });

  full.it('a full node survives if all the connections that fit make their first call at once', async () => {
    await node.fillWithData('/unrelated/');
    await node.fillWithMetadata();
    const sessions: ClientHttp2Session[] = [];
    while (!sessions.some(({ destroyed }) => destroyed)) {
      const batch = Array.from({ length: 100 }, () => node.connectEtcd());
      sessions.push(...batch);
      await Promise.all(
        batch.map(session => new Promise(done => session.once('remoteSettings', done).once('close', done))),
      );
    }
    const calls = sessions
      .filter(({ destroyed }) => !destroyed)
      .map(session => openCall(session, '/etcdserverpb.KV/Range').end(framed(stringFields('k'))));
    // Every call is answered, rejected or disconnected. None waits for the memory that the others hold.
    await Promise.all(calls.map(replySize));
    node.closeConnections();
    await node.accept({ op: 'status' });
  });

  full.it(
    'a full node survives the removal of all keys while streams hold the memory that is reserved for it',
    async () => {
      await node.fillWithTinyKeys();
      const sessions = Array.from({ length: 200 }, () => node.connectEtcd());
      let isRejected = false;
      const onResponse = (headers: IncomingHttpHeaders) => {
        isRejected ||= headers['grpc-status'] !== undefined;
      };
      for (let round = 0; round < 50 && !isRejected; round += 1) {
        for (const session of sessions)
          openCall(session, '/v3electionpb.Election/Observe')
            .on('response', onResponse)
            .end(framed(stringFields('election')));
        await node.accept({ op: 'status' });
      }
      // A leader rejects the write if a measurement has already shown what the streams take.
      const { error } = await node.send({ op: 'remove', prefix: '/k/' });
      expect(error?.code).to.be.oneOf([undefined, 'NO_SPACE']);
      node.closeConnections();
      await eventually(
        'the streams have closed',
        async () => (await node.accept({ op: 'status' })).memory.calls < 100_000,
      );
      for (let count = 0; count < 2; count += 1) await node.liveBytes();
      await node.accept({ op: 'remove', prefix: '/k/' });
    },
  );

  full.it('a full node answers a burst of pipelined reads on hundreds of connections', async () => {
    await node.fillWithData('/unrelated/');
    const clients = await Promise.all(Array.from({ length: 250 }, () => node.connectLines()));
    await node.accept({ op: 'status' });
    const reads = Array(1_024).fill({ op: 'get', key: 'k', timeout: TIMEOUT_MS });
    for (const client of clients) client.send(...reads);
    for (const client of clients) {
      const replies = await client.readReplies(reads.length, TIMEOUT_MS);
      expect(replies.find(({ error }) => error !== undefined && error.code !== 'BUSY')).to.equal(undefined);
    }
  });

  it('a learner has room for the snapshot of a store that is full of long non-Latin keys', async () => {
    await node.fillWithLongKeys();
    await node.installSnapshot();
    await node.expectLearnerHasRoom();
  });

  for (const data of choose(DATA_KINDS, SITUATIONS))
    it(`a learner has room for the snapshot of a full store with ${data}`, async () => {
      await node.acceptAll(writesOf(data));
      await node.fillWithData();
      await node.installSnapshot();
      await node.expectLearnerHasRoom();
    });
});

full.describe('extreme values on the recommended heap', function () {
  this.timeout(3 * TIMEOUT_MS);
  let node: ProbedNode;

  beforeEach(async () => {
    node = new ProbedNode();
    await node.start({ largeValues: 0, heapFlags: FLAGS_WITH_BALLAST });
    // The ballast counts once two collections have found it.
    for (let count = 0; count < 2; count += 1) await node.liveBytes();
  });
  afterEach(() => node.stop());

  it('a full node takes large requests while it validates a value that JSON.parse would grow fiftyfold', async () => {
    const value = `[${Array(2_250).fill(`${'{"34":'.repeat(50)}0${'}'.repeat(50)}`)}]`;
    const lists = { properties: { list: { items: { type: 'object' } } } };
    const schema = JSON.stringify({ anyOf: [lists, { required: ['absent'] }] });
    await node.acceptAll([
      { op: 'set', key: `${PREFIX}list`, value },
      { op: 'set', key: `${PREFIX}other`, value: '' },
      { op: 'set-policy', prefix: PREFIX, schema },
    ]);
    await node.fillWithData('/unrelated/');
    await Promise.all([
      node.accept({ op: 'validate', prefix: PREFIX }),
      node.accept({ op: 'remove', key: `${PREFIX}other` }),
      ...[1, 2, 3].map(() => node.accept({ op: 'validate', key: `${PREFIX}list`, value })),
    ]);
  });

  it('a full node validates a key that has the name of an outline, and very many lists', async () => {
    const members = Array.from({ length: 8_000 }, (_, n) => `"m${n}":${'['.repeat(120)}${']'.repeat(120)}`);
    await node.acceptAll([
      { op: 'set', large: true, key: PREFIX + OUTLINE_NAME, value: `{${members}}` },
      { op: 'set', key: REQUIRED_KEY, value: 'shop' },
      { op: 'set-policy', prefix: PREFIX, ...POLICIES['a required key'] },
    ]);
    await node.fillWithData('/unrelated/');
    expect(await node.accept({ op: 'validate', prefix: PREFIX })).to.deep.include({ violations: [] });
  });
});
