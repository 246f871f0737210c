import assert from 'node:assert/strict';
import type { Row } from '../row.ts';

export const KEY_ROWS: readonly Row[] = [
  {
    feature: 'list',
    via: 'library',
    dimension: 'keys',
    grows: 'input',
    usualSize: 2_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      return async () => {
        let count = 0;
        for await (const _ of store.client.list('/app/')) count += 1;
        assert.equal(count, size);
      };
    },
  },
  {
    feature: 'remove --prefix',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 2_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      const entries = fixture.entries('/app/', size);
      return {
        prepare: () => store.fill(entries),
        async work() {
          const { stdout } = await store.run(['remove', '/app/', '--prefix', '--json']);
          assert.equal(JSON.parse(stdout).removed, size);
        },
      };
    },
  },
];
