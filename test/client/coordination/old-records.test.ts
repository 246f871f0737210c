import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { transactionOf } from '../../../client/config/commit.ts';
import { contextOfClient } from '../../../client/config/target.ts';
import { MIN_KEPT_RECORDS, pruneSometimes } from '../../../client/coordination/old-records.ts';
import { long } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { collect } from '../../shared/scripted-server.ts';
import { date, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const HOUR_MS = 3_600_000;
/** One run in a hundred prunes, so this many fail to with a probability of 10^-13. */
const MAX_RUNS = 3_000;

describe(
  'the records of once() without keep',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;

    beforeEach(() => {
      client = cluster.client().namespace('/team/');
    });

    const idsOf = (stem: string, count: number) => Array.from({ length: count }, (_, n) => `${stem}-${n}`);
    const exists = async (key: string) => (await client.get(key)).value !== null;

    /** Stores records as this release writes them, which every later one must still prune. */
    async function store(name: string, ids: readonly string[], hoursAgo: number): Promise<void> {
      const value = `done by a at ${new Date(date() - hoursAgo * HOUR_MS).toISOString()} for "${name}"`;
      const writes = ids.map(id => ({ op: 'set', key: `/once/${name}/${id}`, value }) as const);
      for (let start = 0; start < writes.length; start += 4_000)
        await client.txn(transactionOf(writes.slice(start, start + 4_000)));
    }

    /** Turns access control on. The user of the returned client has only what the guide to security grants to the job. */
    async function logInForJob(): Promise<Client> {
      for (const request of [
        { op: 'set-role', role: 'job', write: ['/team/once/a/', '/team/locks/once/a/'] },
        { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true },
        { op: 'set-user', user: 'app', hash: cheapHash('app'), roles: ['job'] },
        { op: 'access', on: true },
      ])
        expect(await cluster.request('n1', request)).to.include({ ok: true });
      return cluster.client(['n1'], { user: 'app', password: 'app' }).namespace('/team/');
    }

    /** Prunes as a run with this random number does. Resolves with the number of entries that it has listed. */
    async function prune(id: string, draw = 0, clockOffsetMs = 0): Promise<number> {
      const context = contextOfClient(client);
      let listed = 0;
      const request: typeof context.request = async (op, fields, options) => {
        const reply = await context.request(op, fields, options);
        listed += (reply as { entries?: unknown[] }).entries?.length ?? 0;
        return reply;
      };
      const clock = { date: () => date() + clockOffsetMs };
      await pruneSometimes({ request, clock, random: () => draw }, 'a', id, {});
      return listed;
    }

    long.it('a record goes once it is a day old and its job has 10,000 newer ones', async () => {
      await client.once('a', '2027-first', () => {});
      await store('a', idsOf('2027', MIN_KEPT_RECORDS - 1), -1);
      await client.once('a', '2027-forever', () => {}, { keep: Infinity });
      const staysAfter = async (hours: number) => {
        await prune('2027', 0, hours * HOUR_MS);
        return exists('/once/a/2027-first');
      };
      expect(await staysAfter(1_000), 'with 9,999 newer records').to.equal(true);
      await store('a', ['2027-last'], -1);
      expect(await staysAfter(23.9), 'within a day').to.equal(true);
      expect(await staysAfter(24.1), 'after a day').to.equal(false);
    });

    long.it('later runs prune, and spare what they did not record without keep', async () => {
      const ids = idsOf('2027/old', 200);
      await client.once('a', '2027/forever', () => {}, { keep: Infinity });
      await client.set('/once/a/2027/skipped', 'not this year');
      await store('a/b', ['2027'], 100);
      await store('a', ids, 99);
      await store('a', idsOf('2027/recent', MIN_KEPT_RECORDS), 1);
      client = await logInForJob();
      for (let run = 0; run < MAX_RUNS && (await exists(`/once/a/${ids[0]}`)); run += 1)
        await client.once('a', `2027/recent-run-${run}`, () => {});
      const keys = await collect(client.list('/once/a/'));
      expect(keys.filter(key => !key.includes('recent'))).to.deep.equal([
        '/once/a/2027/forever',
        '/once/a/2027/skipped',
        '/once/a/b/2027',
      ]);
      expect(keys.filter(key => key.includes('recent'))).to.have.length.above(MIN_KEPT_RECORDS);
    });

    long.it('pruning skips the records of the job a/b, and gets rarer as a prefix grows', async () => {
      await store('a', ['2027'], 99);
      await store('a/b', idsOf('2027', MIN_KEPT_RECORDS), 99);
      expect(await prune('2027', 0.009), 'the record of a, and the directory of a/b').to.equal(2);
      await store('a/b', idsOf('2028', 2_000), 99);
      expect(await prune('2027', 0.009)).to.equal(0);
    });
  }),
);
