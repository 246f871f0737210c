import { expect } from 'chai';
import { contextOfClient } from '../../../../client/config/target.ts';
import { streamEntries } from '../../../../client/tooling/read/stored-members.ts';
import { LIMITS } from '../../../../src/wire/limits.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'streamEntries',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function stream(stored: readonly string[], wanted: readonly string[]) {
      const client = cluster.client();
      await client.txn({ then: stored.map(key => ({ op: 'set', key, value: 'x' })) });
      const context = contextOfClient(client);
      const send = context.request.bind(context) as (...args: unknown[]) => unknown;
      let requests = 0;
      function request(...args: unknown[]) {
        requests += 1;
        return send(...args);
      }
      const keys: string[] = [];
      for await (const { key } of streamEntries(
        Object.create(context, { request: { value: request } }),
        wanted,
      ))
        keys.push(key);
      return { keys, requests };
    }

    slow.it('reads neighbouring keys with one request, and leaves out the keys between them', async () => {
      const stored = Array.from({ length: 90 }, (_, index) => `/a/${index + 10}`);
      const wanted = stored.filter((_, index) => index % 2 === 0);
      expect(await stream(stored, [...wanted, '/a/absent'])).to.deep.equal({ keys: wanted, requests: 1 });
    });

    it('reads a key of the maximum length', async () => {
      const keys = ['/a', '/b'.padEnd(LIMITS.key, 'b')];
      expect((await stream(keys, keys)).keys).to.deep.equal(keys);
    });
  }),
);
