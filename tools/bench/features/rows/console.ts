import assert from 'node:assert/strict';
import type { Row } from '../row.ts';

export const CONSOLE_ROWS: readonly Row[] = [
  {
    feature: 'search',
    via: 'console',
    dimension: 'keys',
    grows: 'input',
    usualSize: 2_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      await store.client.set('/app/~last', 'the needle');
      const { call } = await store.console();
      return async () => {
        const { matches } = await call('search', { prefix: '/app/', text: 'the needle' });
        assert.equal(matches.length, 1);
      };
    },
  },
];
