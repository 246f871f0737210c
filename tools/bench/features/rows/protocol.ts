import assert from 'node:assert/strict';
import type { Row } from '../row.ts';

export const PROTOCOL_ROWS: readonly Row[] = [
  {
    feature: 'get',
    via: 'lines',
    dimension: 'keys',
    grows: 'unrelated',
    usualSize: 5_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      const entries = fixture.entries('/app/', size);
      await store.fill(entries);
      const wanted = entries.slice(0, 500);
      return async () => {
        const replies = await store.lines(wanted.map(([key]) => ({ op: 'get', key })));
        assert.equal(replies.at(-1)?.value, wanted.at(-1)?.[1]);
      };
    },
  },
];
