import { expect } from 'chai';
import type { Client, ListOptions } from '../../../client/client.ts';
import { localError } from '../../../client/errors.ts';
import { listPages } from '../../../client/keys/list.ts';
import { slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'a list of several pages',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const NAMES = ['a', 'b', 'c', 'd', 'e'];

    function setAll(client: Client, value: string, names = NAMES) {
      return client.txn({ then: names.map(name => ({ op: 'set' as const, key: `/app/${name}`, value })) });
    }

    /** Calls `meanwhile` after each key, and returns the keys with their values, and the operations that were sent. */
    async function listWhile(
      client: Client,
      options: ListOptions,
      meanwhile: (count: number) => unknown,
      prefix = '/app/',
    ) {
      const ops: string[] = [];
      const request = client.request.bind(client);
      client.request = (op, ...rest) => {
        ops.push(op);
        return request(op, ...rest);
      };
      const items: string[] = [];
      for await (const item of client.list(prefix, options)) {
        items.push(typeof item === 'string' ? item : `${item.key}=${item.value?.slice(0, 3)}`);
        await meanwhile(items.length);
      }
      return { items, ops };
    }

    it('shows nothing of a transaction that follows its first page, and reads the history once', async () => {
      const writer = cluster.client();
      await setAll(writer, 'old');
      await writer.set('/app0', 'outside');
      const rewrite = () => setAll(writer, 'new', [...NAMES, 'f']);
      expect(await listWhile(cluster.client(), { values: true, limit: 1 }, rewrite)).to.deep.equal({
        items: NAMES.map(name => `/app/${name}=old`),
        ops: ['list', 'list', 'range'],
      });
    });

    it('has the keys of its first revision in a namespace too, without outlines', async () => {
      const writer = cluster.client();
      await setAll(writer, 'old', ['.raftline-outline', 'a', 'b', 'c/.raftline-outline', 'd']);
      await writer.set('/other', 'outside');
      const remove = () => writer.remove({ prefix: '/app/' });
      const { items } = await listWhile(cluster.client().namespace('/app/'), { limit: 1 }, remove, '');
      expect(items).to.deep.equal(['a', 'b', 'd']);
    });

    slow.it('stays at its revision over several replies from the history', async () => {
      const writer = cluster.client();
      for (const name of NAMES) await writer.set(`/app/${name}`, 'old'.padEnd(400_000));
      const { items, ops } = await listWhile(cluster.client(), { values: true, limit: 1 }, () =>
        setAll(writer, 'new'),
      );
      expect(items).to.deep.equal(NAMES.map(name => `/app/${name}=old`));
      expect(ops).to.deep.equal(['list', 'list', 'range', 'range']);
    });

    it('does not read the history while nothing is written', async () => {
      await setAll(cluster.client(), 'old');
      const { ops } = await listWhile(cluster.client(), { limit: 2 }, () => {});
      expect(ops).to.deep.equal(['list', 'list', 'list']);
    });

    it('goes on in the present with a depth', async () => {
      const writer = cluster.client();
      await setAll(writer, 'old', ['a', 'b']);
      const add = (count: number) => count === 1 && writer.set('/app/c/d', 'new');
      const { items } = await listWhile(cluster.client(), { depth: 1, limit: 1 }, add);
      expect(items).to.deep.equal(['/app/a', '/app/b', '/app/c/']);
    });

    it('goes on in the present once its revision is compacted', async () => {
      const writer = cluster.client();
      await setAll(writer, 'old');
      const rewrite = async () => writer.request('compact', { rev: (await setAll(writer, 'new')).rev });
      expect(await listWhile(cluster.client(), { values: true, limit: 3 }, rewrite)).to.deep.equal({
        items: ['/app/a=old', '/app/b=old', '/app/c=old', '/app/d=new', '/app/e=new'],
        ops: ['list', 'list', 'range', 'list'],
      });
    });

    const PAST = { entries: [{ key: 'past' }], more: false };
    const failWith = (code: 'FUTURE_REV' | 'WRONG_STAGE' | 'UNKNOWN_OP') => () =>
      Promise.reject(localError(code, code, { op: 'range' }));
    const RANGES: Record<string, (replacement: AbortController) => Promise<object>> = {
      'the node is behind': failWith('FUTURE_REV'),
      'the stage has no history': failWith('WRONG_STAGE'),
      'the server has no range': failWith('UNKNOWN_OP'),
      'the history lacks leased keys': async () => ({ ...PAST, omitsLeased: true }),
      'the cluster was replaced': async replacement => {
        replacement.abort();
        return PAST;
      },
    };
    for (const [reason, range] of Object.entries(RANGES))
      it(`goes on in the present if ${reason}`, async () => {
        const replacement = new AbortController();
        const request = async (op: string, { after }: { after?: string }) => {
          if (op === 'range') return range(replacement);
          return after === undefined
            ? { rev: 1, keys: ['first'], next: 'first' }
            : { rev: 2, keys: ['present'] };
        };
        const pages: unknown[] = [];
        const source = { request: request as never, clusterReplaced: replacement.signal };
        for await (const page of listPages(source, '', {})) pages.push(page);
        expect(pages).to.deep.equal([['first'], ['present']]);
      });
  }),
);
