import { expect } from 'chai';
import {
  encodeEntryBytes,
  encodeEntryLine,
  encodeProposal,
  encodeRecord,
  parseEntry,
} from '../../../src/disk/record.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { retryUntilFinal } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** Values that take 400 KB as JSON. */
const VALUES = {
  ascii: 'x'.repeat(400_000),
  escaped: '\u0001'.repeat(66_000),
  multibyte: '語'.repeat(133_000),
};

/** The three nodes share one event loop, so the large messages of one delay the heartbeats of the others. */
const TIMING = { tick: 50, heartbeatTicks: 2, electionTicks: 60 };

describe('the size of a log entry', () => {
  it('the size of an entry is the byte length of its record, at the leader and at a follower', () => {
    for (const value of ['', 'é\n😀', ...Object.values(VALUES)]) {
      const set = { op: 'set', key: '/é', value };
      const commands = [
        set,
        { ...set, value: '', if: [{ key: '/config', value }] },
        // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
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

for (const transport of ['lines', 'grpc'] as const) {
  long.describe(`large messages between nodes over ${transport}`, function () {
    this.timeout(120_000);
    const ids = ['n1', 'n2', 'n3'];
    let cluster: TestCluster;
    let leader: string;
    let follower: string;
    const write = async (request: object) => {
      const reply = await retryUntilFinal((id, attempt) => cluster.request(id, attempt), leader, request);
      expect(reply.error).to.equal(undefined);
    };

    beforeEach(async () => {
      cluster = new TestCluster();
      for (const id of ids) await cluster.start(id, { transport, timing: TIMING });
      leader = await cluster.initialise(...ids);
      follower = ids.find(id => id !== leader) ?? '';
    });
    afterEach(() => cluster.close());

    for (const [kind, value] of Object.entries(VALUES)) {
      it(`a follower catches up on small writes with large ${kind} conditions`, async () => {
        await write({ op: 'set', key: '/config', value });
        await cluster.stop(follower);
        for (let count = 0; count < 30; count += 1)
          await write({ op: 'set', key: `/k${count}`, value: '1', if: { key: '/config', value } });
        await cluster.start(follower, { transport, timing: TIMING });
        await cluster.waitForEqualState(...ids);
      });
    }

    it('a follower forwards many large requests and replies at once', async () => {
      const value = VALUES.multibyte.repeat(2);
      await write({ op: 'set', key: '/big', value });
      const client = await LineClient.connect(cluster.address(follower));
      try {
        for (const request of [
          { op: 'set', key: '/copy', value },
          // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
          { op: 'txn', then: [{ op: 'get', key: '/big' }] },
        ]) {
          for (let id = 0; id < 24; id += 1) client.send({ ...request, id, timeout: 60_000 });
          for (let id = 0; id < 24; id += 1)
            expect(JSON.parse(await client.readLine(60_000)).error).to.equal(undefined);
        }
      } finally {
        await client.close();
      }
    });
  });
}
