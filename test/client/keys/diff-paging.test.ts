import { expect } from 'chai';
import { planPromote, planRollback } from '../../../client/config/promote-and-rollback.ts';
import { contextsByClient } from '../../../client/context/context.ts';
import { diff } from '../../../client/keys/diff.ts';
import { resolveScopes } from '../../../client/keys/key-selection.ts';
import { readState } from '../../../client/keys/key-state.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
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

    async function promote(source: object[], target: object[] = [], options = {}) {
      const plan = outcomeOf(planPromote(context, '/a/', '/b/', options).then(({ plan }) => plan));
      await read(source);
      await read(target);
      await read([], { key: '/.raftline-outline' });
      await context.answer('policies', { policies: [], next: null });
      // The outline around the target, and the value at its path.
      for (const key of ['/.raftline-outline', '/b']) await read([], { key });
      return plan;
    }

    const keys = (count: number, value = 'v') =>
      Array.from({ length: count }, (_, n) => entry(`/a/${n}`, value));

    it('a promotion reports unmatched patterns and the leased keys that it would have written, and an empty plan sends nothing', async () => {
      const leased = (key: string) => entry(key, 'v', 1, { lease: 7 });
      const { value } = await promote(
        [leased('/a/1'), entry('/a/2', 'v')],
        [leased('/b/3'), entry('/b/4', 'v')],
        { exclude: ['2', '4', 'typo'] },
      );
      expect(value).to.deep.include({ differences: [], leased: ['1'], unmatchedPatterns: ['typo'] });
      expect(await value?.apply()).to.deep.equal({ rev: 9 });
    });

    it('a plan nests its writes only if they exceed one list of operations', async () => {
      for (const [count, sizes] of [
        [LIMITS.operations, undefined],
        [2 * LIMITS.operations, [LIMITS.operations, LIMITS.operations]],
      ] as const) {
        void (await promote(keys(count))).value?.apply();
        const { fields } = await context.take('txn');
        const writes = fields.then as { op: string; then: unknown[] }[];
        expect(writes[0]?.op === 'txn' ? writes.map(({ then }) => then.length) : undefined).to.deep.equal(
          sizes,
        );
        expect(fields).not.to.have.property('large');
      }
    });

    it('a plan must fit in one line, which may be longer if it has a large value', async () => {
      expect((await promote(keys(20, 'x'.repeat(LIMITS.line / 20 - 1_000)))).error?.code).to.equal(
        'TOO_LARGE',
      );
      void (await promote([...keys(1, 'x'.repeat(LIMITS.line)), entry('/a/small', 'v')])).value?.apply();
      await context.take('txn', { large: true });
    });
  }),
);
