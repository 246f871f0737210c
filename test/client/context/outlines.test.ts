import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const OUTLINE = '/app/.raftline-outline';

describe(
  'the outlines of a prefix',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    beforeEach(async () => {
      client = cluster.client();
      await client.set(OUTLINE, '{"port":"number"}');
      await client.set('/app/port', '80');
    });

    const keysOf = (items: readonly { readonly key: string }[]) => items.map(({ key }) => key);

    it('are not among the entries or changes of a cache, which reads them by their own key', async () => {
      const cache = client.cached('/app/');
      const changes: string[][] = [];
      cache.onChange(changed => changes.push(keysOf(changed)));
      await cache.ready;
      await client.set(OUTLINE, '{"port":"string"}');
      await client.sync();
      expect({
        keys: keysOf(cache.entries()),
        size: cache.size,
        changes,
        outline: cache.get(OUTLINE),
      }).to.deep.equal({
        keys: ['/app/port'],
        size: 1,
        changes: [['/app/port']],
        outline: '{"port":"string"}',
      });
      await client.remove({ prefix: '/app/' });
      await client.sync();
      expect(cache.size).to.equal(0);
    });

    it('are in a cache of the whole store', async () => {
      const cache = client.cached('');
      await cache.ready;
      expect(keysOf(cache.entries())).to.deep.equal([OUTLINE, '/app/port']);
    });

    slow.it('make the command of watch run, but are not in its input', async () => {
      const log = cluster.write('log', '');
      const watcher = cluster.launch('watch', '/app/', '--', 'sh', '-c', `cat >> ${log}`);
      const inputKeys = () => readFileSync(log, 'utf8').match(/(?<="key":")[^"]+/g) ?? [];
      await advance(500);
      await client.set(OUTLINE, '{"port":"string"}');
      await eventually('the command has run twice', () => inputKeys().length >= 2);
      expect(inputKeys()).to.deep.equal(['/app/port', '/app/port']);
      await watcher.terminate();
    });
  }),
);
