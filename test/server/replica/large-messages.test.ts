import { appendFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  encodeEntryBytes,
  encodeEntryLine,
  encodeProposal,
  encodeRecord,
  parseEntry,
} from '../../../server/disk/record.ts';
import type { TransportName } from '../../../server/node/options.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { long } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** Values that take 400 KB as JSON. */
const VALUES = {
  ascii: 'x'.repeat(400_000),
  escaped: '\u0001'.repeat(66_000),
  multibyte: '語'.repeat(133_000),
};

describe('the size of a log entry', () => {
  it('the size of an entry is the byte length of its record, at the leader and at a follower', () => {
    for (const value of ['', 'é\n😀', ...Object.values(VALUES)]) {
      const set = { op: 'set', key: '/é', value };
      const commands = [
        set,
        { ...set, value: '', if: [{ key: '/config', value }] },
        { op: 'txn', then: [set], else: [set] },
        { op: 'set-role', role: 'web', read: [value] },
      ];
      for (const command of commands) {
        const record = encodeRecord([7, 2, command]);
        const entry = { index: 7, term: 2, ...encodeProposal(7, 2, command) };
        expect(entry.size).to.equal(Buffer.byteLength(record));
        expect(parseEntry(record)?.size).to.equal(entry.size);
        expect(encodeEntryLine(entry) === record).to.equal(true);
        expect(Buffer.from(`${record}\n`).equals(encodeEntryBytes(entry))).to.equal(true);
      }
    }
  });
});

/** Declares the tests in the current suite. */
function largeMessageTests(transport: TransportName): void {
  const [leader, follower] = ['n1', 'n2'];
  const cluster = TestCluster.forEachTest();
  const write = async (request: object) => {
    expect((await cluster.request(leader, { ...request, timeout: 45_000 })).error).to.equal(undefined);
  };

  beforeEach(() => cluster.bootstrapPinned(3, () => ({ transport })));

  for (const [kind, value] of Object.entries(VALUES)) {
    it(`a follower catches up on small writes with large ${kind} conditions`, async () => {
      await write({ op: 'set', key: '/config', value });
      await cluster.stop(follower);
      for (let count = 0; count < 30; count += 1)
        await write({ op: 'set', key: `/k${count}`, value: '1', if: { key: '/config', value } });
      await cluster.node(follower).start();
      await cluster.waitForEqualState(...cluster.ids);
    });
  }

  it('a follower forwards many large requests and replies at once', async () => {
    const value = VALUES.multibyte.repeat(2);
    await write({ op: 'set', key: '/big', value });
    const client = await LineClient.connect(cluster.address(follower));
    try {
      for (const request of [
        { op: 'set', key: '/copy', value },
        { op: 'txn', then: [{ op: 'get', key: '/big' }] },
      ]) {
        for (let id = 0; id < 24; id += 1) client.send({ ...request, id, timeout: 60_000 });
        for (let id = 0; id < 24; id += 1) expect((await client.readReply()).error).to.equal(undefined);
      }
    } finally {
      await client.close();
    }
  });
}

/** Declares the test in the current suite. */
function oversizedEntryTest(transport: TransportName): void {
  const cluster = TestCluster.forEachTest({ nodes: 3, transport });

  it('a cluster whose log has the largest entry that 0.5.0 could write commits again with one node down', async () => {
    const [leader = '', follower = ''] = await cluster.idsFromLeader();
    for (const id of cluster.ids) if (id !== leader) await cluster.stop(id);
    const { term, log } = await cluster.status(leader);
    await cluster.stop(leader);
    const key = '\udcff'.repeat(1_024);
    const violations = Array(2_000).fill({ key, prefix: key, rule: 'type', reason: 'must be integer' });
    const record = encodeRecord([log.last + 1, term, { op: 'set', key: '/a', value: '', violations }]);
    expect(record.length).to.be.above(24_000_000);
    const directory = join(cluster.node(leader).directory, 'log');
    appendFileSync(join(directory, readdirSync(directory).sort().at(-1) ?? ''), `${record}\n`);
    for (const id of [leader, follower]) await cluster.node(id).start();
    expect(await cluster.leader()).to.equal(leader);
    expect(await cluster.set(follower, '/b', '1')).to.include({ ok: true, mod: 1 });
    await cluster.waitForEqualState(leader, follower);
  });
}

long.describe(
  'an oversized entry over lines',
  simulated(() => oversizedEntryTest('lines')),
);
long.describe('an oversized entry over grpc', () => oversizedEntryTest('grpc'));
long.describe(
  'large messages between nodes over lines',
  simulated(() => largeMessageTests('lines')),
);
long.describe('large messages between nodes over grpc', () => largeMessageTests('grpc'));
