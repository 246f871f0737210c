/* Reads, writes, counters and transactions, as applications and scripts make them. */
import assert from 'node:assert/strict';
import { input, rowsOf, unrelated } from '../dimensions.ts';
import { times } from '../fixture.ts';
import type { Row } from '../row.ts';

export const REQUEST_ROWS: readonly Row[] = [
  ...rowsOf(
    'library',
    'set, get and remove',
    { keys: input(100), valueSize: input(1_000), otherKeys: unrelated(2_000) },
    async (fixture, { keys, valueSize, otherKeys }) => {
      const store = await fixture.start();
      const { client } = store;
      await store.fill(fixture.entries('/app/other', otherKeys));
      const entries = fixture.entries('/app/', keys, valueSize);
      const names = entries.map(([key]) => key);
      return async () => {
        await Promise.all(entries.map(([key, value]) => client.set(key, value)));
        assert.equal((await client.getMany(names)).at(-1)?.value, entries.at(-1)?.[1]);
        await Promise.all(names.map(key => client.remove(key)));
      };
    },
  ),

  ...rowsOf('cli', 'set and get', { valueSize: input(20_000) }, async (fixture, { valueSize }) => {
    const store = await fixture.start();
    const value = fixture.text(valueSize);
    return async () => {
      await store.run(['set', '/app/key', '-'], { input: value });
      assert.equal((await store.run(['get', '/app/key', '--raw'])).stdout, value);
    };
  }),

  ...rowsOf(
    'library',
    'add with a window',
    { calls: input(200), otherCounters: unrelated(1_000) },
    async (fixture, { calls, otherCounters }) => {
      const { client } = await fixture.start();
      await Promise.all(times(otherCounters, index => client.add(`/limits/${index}`, 1, { window: 3_600 })));
      return async run => {
        const replies = await Promise.all(
          times(calls, () => client.add('/limits/ann', 1, { window: 3_600 })),
        );
        assert.equal(Number(replies.at(-1)?.value), (run + 1) * calls);
      };
    },
  ),

  ...rowsOf(
    'library',
    'transaction',
    { keys: input(6), transactions: input(20) },
    async (fixture, { keys, transactions }) => {
      const { client } = await fixture.start();
      const increment = (account: number) =>
        client.transaction(async transaction => {
          const names = times(keys, index => `/accounts/${account}/${index}`);
          const values = await Promise.all(names.map(key => transaction.get(key)));
          for (const [index, key] of names.entries()) transaction.set(key, String(Number(values[index]) + 1));
        });
      return async run => {
        await Promise.all(times(transactions, increment));
        assert.equal((await client.get('/accounts/0/0')).value, String(run + 1));
      };
    },
  ),

  ...rowsOf('cli', 'txn and add', { otherKeys: unrelated(2_000) }, async (fixture, { otherKeys }) => {
    const store = await fixture.start();
    await store.fill(fixture.entries('/app/other', otherKeys));
    const then = fixture.entries('/app/', 100).map(([key, value]) => ({ op: 'set', key, value }));
    return async run => {
      await store.run(['txn'], { input: JSON.stringify({ then }) });
      assert.equal(Number((await store.run(['add', '/app/visits'])).stdout), run + 1);
    };
  }),
];
