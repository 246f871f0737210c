import { expect } from 'chai';
import { planPromote } from '../../../client/config/promote.ts';
import { planRollback } from '../../../client/config/rollback.ts';
import { contextsByClient } from '../../../client/context/context.ts';
import { diff } from '../../../client/keys/diff.ts';
import { resolveScopes } from '../../../client/keys/key-selection.ts';
import { readState } from '../../../client/keys/key-state.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { flush, outcomeOf } from '../outcome.ts';
import { entry, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'reading the states of a diff or a plan',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
      // The script stands for a client too.
      contextsByClient.set(context, context);
    });

    const read = (entries: object[], fields?: object) => context.answer('range', { rev: 9, entries }, fields);

    it('all pages of a state are read at the revision of the first', async () => {
      const state = readState(context, { keys: '', base: '' }, {});
      await context.answer(
        'range',
        { rev: 5, entries: [entry('a', 'v')], more: true },
        { key: '\0', to: '' },
      );
      await read([entry('b', 'v'), entry('c', 'v', 1, { lease: 7 })], { key: 'a\0', rev: 5 });
      expect(await state).to.include({ rev: 5 });
      expect([...(await state).entries.keys()]).to.deep.equal(['a', 'b', 'c']);
    });

    it('a diff with a time resolves it for the selected keys', async () => {
      for (const [keys, target] of [
        ['/a/', { prefix: '/a/' }],
        [{ key: '/a' }, { key: '/a' }],
        [{ key: '/a', recursive: true }, { prefix: '/a' }],
      ] as const) {
        void diff(context, keys, new Date(0));
        await read([]);
        if (context.ops[0] === 'range') await read([]);
        await context.answer('changes', { before: { rev: 3, time: new Date(0).toISOString() } }, target);
        await context.take('range', { rev: 3 });
      }
    });

    it('errors of a read are passed on, except that a name may be unreadable as a key', async () => {
      for (const [prefix, field] of [
        ['/a', 'to'],
        ['/\x7f', 'key'],
      ] as const) {
        const state = outcomeOf(readState(context, { keys: prefix, base: prefix }, {}));
        await context.refuse('range', 'BAD_REQUEST', { field });
        expect(state.state).to.equal('rejected');
      }
      const [denied, failed] = [1, 2].map(() => outcomeOf(resolveScopes(context, ['/a/', '/b'], {})));
      await context.refuse('range', 'DENIED');
      await context.refuse('range', 'TIMEOUT');
      expect([denied?.value?.[1].keys, failed?.error?.code]).to.deep.equal(['/b/', 'TIMEOUT']);
      for (const invalid of [diff(context, {} as never, 1), planRollback(context, '/', '3' as never)].map(
        promise => failureOf(promise),
      ))
        expect(await invalid).to.include({ code: 'BAD_REQUEST' });
    });

    it('two keys overlap only if they are the same, or one is below a recursive other', async () => {
      const [a, below, recursive] = [{ key: '/a' }, { key: '/a/b' }, { key: '/a', recursive: true }];
      const pairs = [
        [a, a],
        [recursive, below],
        [below, recursive],
        [a, below],
        [recursive, { key: '/ab' }],
      ] as const;
      const plans = pairs.map(([from, to]) => outcomeOf(planPromote(context, from, to)));
      await flush();
      expect(plans.map(({ state }) => state === 'rejected')).to.deep.equal([true, true, true, false, false]);
    });
  }),
);

long.describe(
  'the plan of a promotion',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    it('reports unmatched patterns and the leased keys that it would have written, and writes nothing if it is empty', async () => {
      const client = cluster.client();
      const { lease } = await client.grant(3_600);
      for (const key of ['/a/1', '/b/3']) await client.set(key, 'v', { lease });
      await client.set('/a/2', 'v');
      const { rev } = await client.set('/b/4', 'v');
      const plan = await client.planPromote('/a/', '/b/', { exclude: ['2', '4', 'typo'] });
      expect(plan).to.deep.include({ differences: [], leased: ['1'], unmatchedPatterns: ['typo'] });
      expect(await plan.apply()).to.deep.equal({ rev });
    });

    it('writes more keys than one list of operations has in one revision', async () => {
      const client = cluster.client();
      const paths = Array.from({ length: LIMITS.operations + 1 }, (_, index) => String(index));
      await Promise.all(paths.map(path => client.set(`/a/${path}`, 'v')));
      const { rev } = await (await client.planPromote('/a/', '/b/')).apply();
      const copies = await Promise.all(paths.map(path => client.get(`/b/${path}`)));
      expect(copies.map(({ mod }) => mod)).to.deep.equal(paths.map(() => rev));
    });

    it('must fit in one line, which may be longer if it has a large value', async () => {
      const client = cluster.client();
      for (const path of ['1', '2']) await client.set(`/a/${path}`, 'x'.repeat(LIMITS.line / 2 - 1_000));
      expect(await failureOf(client.planPromote('/a/', '/b/'))).to.include({ code: 'TOO_LARGE' });
      await client.request('set', { key: '/a/1', value: 'x'.repeat(LIMITS.line), large: true });
      await (await client.planPromote('/a/', '/b/')).apply();
      expect((await client.get('/b/2')).value).to.have.length(LIMITS.line / 2 - 1_000);
    });
  }),
);
