import { expect } from 'chai';
import {
  changes,
  describeMissingHistory,
  getAt,
  history,
  listAt,
  type MissingHistory,
  revisionAt,
} from '../../../client/keys/history.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { REVISIONS_PER_GENERATION } from '../../../src/wire/renumbered-revision.ts';
import { long } from '../../shared/long.ts';
import { collect } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { outcomeOf } from '../outcome.ts';
import { entry, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'reading the history',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    const NOON = new Date('2026-01-15T12:00:00.000Z');
    const page = (items: object[], oldest = 0, next: string | null = null) => ({
      rev: 20,
      changes: items,
      oldest: { rev: oldest },
      next,
    });
    const change = (key: string, rev: number, prev: object | null = null) => ({
      type: 'set',
      key,
      rev,
      prev,
    });
    const version = (value: string, mod: number) => ({ value, create: mod, mod, version: 1 });

    it('changes() follows all pages, and sends a Date as ISO time', async () => {
      const all = collect(changes(context, { prefix: '/' }, { since: NOON }));
      await context.answer('changes', page([change('/a', 1)], 0, 'p2'), { since: NOON.toISOString() });
      await context.answer('changes', page([change('/b', 2)]), { after: 'p2' });
      expect(await all).to.deep.equal([change('/a', 1), change('/b', 2)]);
      void collect(changes(context, { prefix: '/' }, { since: '2026' }));
      await context.take('changes', { since: '2026' });
    });

    it('history() omits access changes, and starts after what was compacted when its first event was read', async () => {
      const result = history(context, '/k');
      await context.answer('changes', page([{ type: 'access' }], 2, 'p2'), { key: '/k', from: 1 });
      await context.answer('changes', page([change('/k', 5)], 3, 'p3'));
      await context.answer('changes', page([change('/k', 9)], 7));
      expect(await result).to.deep.equal({ from: 4, events: [change('/k', 5), change('/k', 9)] });
      const denied = outcomeOf(history(context, '/k'));
      await context.refuse('changes', 'DENIED');
      expect(denied.error?.code).to.equal('DENIED');
    });

    async function readAt(rev: number, current: object, laterChanges?: object) {
      const result = outcomeOf(getAt(context, '/k', rev));
      await context.answer('get', { rev: 20, ...current });
      if (laterChanges) await context.answer('changes', laterChanges, { from: rev + 1 });
      // Before it reports a compaction, the client asks whether there is older history.
      if (context.ops.length > 0) await context.answer('changes', laterChanges, { from: 1 });
      return result;
    }

    it('getAt() returns the current entry if it is old enough, and rejects a future revision', async () => {
      expect((await readAt(20, entry('/k', 'v', 20))).value).to.deep.equal(entry('/k', 'v', 20));
      expect((await readAt(21, entry('/k', 'v', 5))).error?.failure).to.include({
        code: 'FUTURE_REV',
        rev: 20,
      });
    });

    it('getAt() finds an overwritten or removed entry in the next change', async () => {
      const later = page([change('/k', 8, version('old', 5))]);
      for (const current of [entry('/k', 'new', 8), entry('/k', null, 0)])
        expect((await readAt(5, current, later)).value).to.deep.equal(entry('/k', 'old', 5));
    });

    it('getAt() reports a key as absent only if the history since the revision is complete', async () => {
      const absent = await readAt(5, entry('/k', 'v', 8), page([change('/k', 8)], 5));
      expect(absent.value).to.include({ value: null, mod: 0 });
      const { error } = await readAt(5, entry('/k', 'v', 8), page([change('/k', 8, version('old', 6))], 6));
      expect(error?.failure).to.include({ code: 'COMPACTED', compacted: 6 });
      expect(error?.message).to.include('history starts at revision 7');
    });

    it('after a restore, getAt() compares revisions with and without their offset', async () => {
      const rev = NEW_CLUSTER_OFFSET + 20;
      const later = page([change('/k', 8, version('old', 3))]);
      expect(
        (await readAt(NEW_CLUSTER_OFFSET + 5, { ...entry('/k', 'new', 8), rev }, later)).value?.value,
      ).to.equal('old');
      expect(
        (await readAt(5, { ...entry('/k', 'new', NEW_CLUSTER_OFFSET + 2), rev }, later)).value?.value,
      ).to.equal('old');
    });

    it('getAt() returns a restored entry at a revision after the restore only if the history has that revision', async () => {
      const start = NEW_CLUSTER_OFFSET + REVISIONS_PER_GENERATION + 100;
      const current = { ...entry('/k', 'v', 8), rev: start + 5 };
      expect((await readAt(start, current, page([], NEW_CLUSTER_OFFSET))).value).to.include({ value: 'v' });
      expect((await readAt(start - 1, current, page([], start))).error).to.include({ code: 'COMPACTED' });
    });

    it('listAt() undoes the first later change of each key, and yields the keys in order', async () => {
      const listed = collect(listAt(context, '/', 5));
      await context.answer('changes', page([], 5), { from: 6, limit: 1 });
      await context.answer('list', { entries: [entry('/b', 'b3', 9)], next: '/b' }, { values: true });
      await context.answer(
        'list',
        { entries: [entry('/c', 'c', 2), entry('/d', 'd', 7)], next: null },
        { after: '/b' },
      );
      const later = [
        { type: 'access', key: '/c' },
        change('/b', 6, version('b1', 3)),
        change('/d', 7),
        change('/a', 8, version('a', 1)),
        change('/b', 9, version('b2', 6)),
      ];
      await context.answer('changes', page(later, 5), { from: 6 });
      expect(await listed).to.deep.equal([entry('/a', 'a', 1), entry('/b', 'b1', 3), entry('/c', 'c', 2)]);
    });

    it('listAt() a time fails if the history is compacted meanwhile, or a later change has no timestamp', async () => {
      const listWith = async (later: object) => {
        const listed = outcomeOf(collect(listAt(context, '/', NOON)));
        const before = { rev: 5, time: NOON.toISOString() };
        await context.answer('changes', { ...page([]), before }, { since: '2026-01-15T12:00:00.001Z' });
        await context.answer('list', { next: null });
        await context.answer('changes', later, { from: 6 });
        return listed;
      };
      expect((await listWith(page([{ ...change('/a', 6), time: 'later' }]))).value).to.deep.equal([]);
      expect((await listWith(page([change('/a', 6)]))).error?.message).to.include(
        'revision 6 has no timestamp',
      );
      expect((await listWith(page([], 6))).error?.message).to.include(
        `at ${NOON.toISOString()} has been compacted: the oldest available revision is 6, which has no timestamp`,
      );
    });

    it('the error about missing history can be described with another format for its times', () => {
      const describe = (missing: MissingHistory) =>
        describeMissingHistory(NOON, missing, time => `<${time}>`);
      const noon = `<${NOON.toISOString()}>`;
      expect(describe({ compacted: 6, time: 'then' })).to.include(
        `at ${noon} has been compacted: the oldest available revision is 6, of <then>;`,
      );
      expect(describe({ compacted: 6, untimed: true })).to.include(`at ${noon}: revision 6 has no timestamp`);
    });

    it('a point in time must be retained, and must not be in the future', async () => {
      const resolve = async (when: number | Date, reply: object) => {
        const rev = outcomeOf(revisionAt(context, { prefix: '/' }, when, {}));
        const changes = { rev: 20, oldest: { rev: 6, time: 'then' }, ...reply };
        await context.answer('changes', changes);
        if (context.ops.length > 0) await context.answer('changes', changes, { from: 1 });
        return rev.value ?? rev.error?.message;
      };
      expect([await resolve(6, {}), await resolve(20, {})]).to.deep.equal([6, 20]);
      expect(await resolve(21, {})).to.include('cannot be read yet');
      expect(await resolve(5, {})).to.include(
        'at revision 5 has been compacted: the oldest available revision is 6, of then',
      );
      expect(await resolve(5, { oldest: { rev: NEW_CLUSTER_OFFSET } })).not.to.include(
        'the oldest available',
      );
      expect(await resolve(NOON, { before: { rev: 0 } })).to.equal(0);
      expect(await resolve(NOON, { before: { rev: 6, time: '2026-01-01T00:00:00Z' } })).to.equal(6);
      for (const before of [{ rev: 6 }, { rev: 6, time: '2026-02-01T00:00:00Z' }])
        expect(await resolve(NOON, { before })).to.include('has been compacted');
    });
  }),
);
