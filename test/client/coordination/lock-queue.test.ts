import { expect } from 'chai';
import { elect, leader, lock } from '../../../client/coordination/lock.ts';
import type { LockOptions } from '../../../client/options.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { flush, outcomeOf } from '../outcome.ts';
import { entry, errorOf, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'the queue of a lock',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    const queued = (name: string, create: number) =>
      entry(`/locks/job/${name}`, name, create, { lease: create });
    const page = (entries: object[], next: string | null = null, rev = 20) => ({ rev, entries, next });

    /** Answers the read that a client sends with its request for a lease. */
    const answerProbe = () => context.answer('get', entry('/locks/job/', null, 0));
    const written = (...keys: string[]) => ({ results: [{ mod: 10 }, { keys }] });

    /** Adds the client's key at revision 10, beside another key. */
    async function enqueue(options: LockOptions = {}) {
      const outcome = outcomeOf(lock(context, 'job', options));
      await answerProbe();
      await context.answer('grant', { lease: 7, ttl: 900 });
      const write = await context.take('txn');
      const [set] = write.fields.then as [{ key: string }];
      expect(set).to.deep.include({ op: 'set', value: 'me', lease: 7, if: { absent: true } });
      await write.succeed(written('/locks/job/other', set.key));
      return { outcome, own: entry(set.key, 'me', 10, { lease: 7 }) };
    }

    for (const servesReads of [true, false])
      it(`a client that is alone ${servesReads ? 'holds the lock at once' : 'reads its position if its node has served no read'}`, async () => {
        const outcome = outcomeOf(lock(context, 'job'));
        await (servesReads ? answerProbe() : context.take('get'));
        await context.answer('grant', { lease: 7, ttl: 900 });
        await context.answer('txn', written('/locks/job/own'));
        expect({ state: outcome.state, ops: context.ops }).to.deep.equal(
          servesReads ? { state: 'resolved', ops: [] } : { state: 'pending', ops: ['list'] },
        );
      });

    it('a waiter pages past foreign keys, and watches its predecessor from the revision of the first page', async () => {
      const { outcome, own } = await enqueue();
      await context.answer('list', page([own, entry('/locks/job/sub/', null, 9, { lease: 1 })], 'more'), {
        before: 11,
        limit: 2,
        values: true,
      });
      await context.answer('list', page([entry('/locks/job/manual', 'x', 8), queued('a', 5)], 'more', 25), {
        before: 9,
      });
      await context.answer('list', page([queued('a', 5), queued('b', 8)]));
      expect(context.stream.fields).to.deep.equal({ key: '/locks/job/a', from: 21 });
      await context.stream.accept(25);
      await context.stream.push(26, [{ type: 'set', lease: 5 }]);
      expect(context.ops).to.deep.equal([]);
      await context.stream.push(27, [{ type: 'set', lease: 5 }, { type: 'set' }]);
      await context.answer('list', page([own]));
      expect(outcome.value).to.include({ fence: 10, isHeld: true });
    });

    it('leader() pages past foreign keys, and stops at an empty page', async () => {
      const holder = leader(context, 'job');
      await context.answer('list', page([entry('/a', 'x', 2), entry('/b', 'x', 3)], 'more'), { since: 0 });
      await context.answer('list', page([], 'more'), { since: 4 });
      expect(await holder).to.equal(null);
      expect(await failureOf(leader(context, ''))).to.include({ code: 'BAD_REQUEST' });
    });

    for (const [state, entries, ops] of [
      ['is unchanged', queued('a', 5), []],
      ['was created again', queued('a', 30), ['list']],
      ['has lost its lease', entry('/locks/job/a', 'a', 5), ['list']],
      ['is gone', entry('/locks/job/a', null, 0), ['list']],
    ] as const)
      it(`after a compaction, a waiter ${ops.length > 0 ? 'checks the queue' : 'keeps waiting'} if its predecessor ${state}`, async () => {
        const { own } = await enqueue();
        await context.answer('list', page([own, queued('a', 5)]));
        await context.answer('list', page([queued('a', 5), queued('b', 8)]));
        await context.stream.end('COMPACTED');
        await context.answer('get', entries);
        expect(context.ops).to.deep.equal(ops);
      });

    it('a waiter whose key is missing or was created again gives up its lease, and joins the queue again', async () => {
      for (const difference of [{ key: '/locks/job/other' }, { create: 9 }]) {
        const { own } = await enqueue();
        await context.answer('list', page([{ ...own, ...difference }]));
        expect(context.pending.splice(0).map(({ op }) => op)).to.deep.equal(['revoke', 'get', 'grant']);
      }
    });

    it('onWait is not called if the holder has left by the time that it is looked up', async () => {
      const holders: string[] = [];
      const { own } = await enqueue({ onWait: ({ value }) => void holders.push(value) });
      for (const head of [[], [own], [queued('a', 5)]]) {
        await context.answer('list', page([own, queued('a', 5)]), { before: 11 });
        await context.answer('list', page(head), { since: 0 });
      }
      expect(holders).to.deep.equal(['a']);
    });

    for (const [wait, message] of [
      [0, 'is not free: '],
      [2, 'is not free, and was not within 2 s: '],
    ] as const)
      it(`with wait: ${wait}, a taken lock is a retryable CONFLICT that names the holder`, async () => {
        const { own, outcome } = await enqueue({ wait });
        await advance(1_990);
        await context.answer('list', page([own, queued('a', 5)]));
        await context.answer('list', page([queued('a', 5)]));
        expect(outcome.state).to.equal(wait === 0 ? 'rejected' : 'pending');
        await advance(20);
        expect(outcome.error?.failure).to.include({
          code: 'CONFLICT',
          definite: true,
          retry: true,
          holder: 'a',
        });
        expect(outcome.error?.message).to.include(message);
        expect(context.ops).to.deep.equal(['revoke']);
      });

    it('a wait that no node answers is a TIMEOUT, and a negative one is rejected', async () => {
      expect(await failureOf(lock(context, 'job', { wait: 1 }))).to.include({
        code: 'TIMEOUT',
        name: 'ClientError',
        definite: true,
      });
      for (const wait of [-1, Number.NaN])
        expect(await failureOf(lock(context, 'job', { wait }))).to.include({ code: 'BAD_REQUEST' });
    });

    it('an aborted wait names no holder before one is known', async () => {
      const controller = new AbortController();
      const { outcome } = await enqueue({ signal: controller.signal });
      controller.abort();
      await flush();
      expect(outcome.error?.message).to.match(/^the wait for the lock \S+ was interrupted$/);
    });

    it('a rejected write or listing ends the wait with its error, and gives up the lease', async () => {
      const outcome = outcomeOf(lock(context, 'job'));
      await answerProbe();
      await context.answer('grant', { lease: 7, ttl: 10 }, { ttl: 10 });
      await context.refuse('txn', 'DENIED');
      await context.answer('revoke');
      const second = await enqueue();
      await context.refuse('list', 'DENIED');
      await context.answer('revoke');
      expect([outcome.error?.code, second.outcome.error?.code, context.handles.size]).to.deep.equal([
        'DENIED',
        'DENIED',
        0,
      ]);
    });

    it('a client whose lease is lost while it writes its key starts again', async () => {
      const outcome = outcomeOf(lock(context, 'job'));
      await answerProbe();
      await context.answer('grant', { lease: 7, ttl: 10 });
      await context.replaceCluster();
      expect([outcome.state, context.ops]).to.deep.equal(['pending', ['get', 'grant']]);
    });

    it('a holder watches its key, and revokes its lease once when the key is removed', async () => {
      const { own, outcome } = await enqueue();
      await context.answer('list', page([own]));
      expect(context.stream.fields).to.deep.equal({ key: own.key, from: 11 });
      await context.stream.accept(10);
      await context.stream.push(11, [{ type: 'remove', lease: 7 }]);
      await outcome.value?.release();
      expect([outcome.value?.lost.aborted, outcome.value?.isHeld]).to.deep.equal([true, false]);
      await context.answer('revoke');
      expect([context.ops, context.handles.size]).to.deep.equal([[], 0]);
    });

    it('a lock is still held if its key cannot be watched', async () => {
      const { own, outcome } = await enqueue();
      await context.answer('list', page([own]));
      await context.stream.end('DENIED');
      expect([outcome.value?.isHeld, context.ops]).to.deep.equal([true, []]);
    });

    it('a key that cannot be watched is read once per renewal, also after a denial, until the release', async () => {
      const { own, outcome } = await enqueue();
      await context.answer('list', page([own]));
      await context.stream.end('DENIED');
      for (let renewals = 0; renewals < 2; renewals += 1) {
        await advance(300_010);
        // Either may come first.
        context.pending.sort((a, b) => a.op.localeCompare(b.op));
        await context.refuse('get', 'DENIED');
        await context.answer('renew');
        expect({ isHeld: outcome.value?.isHeld, ops: context.ops }).to.deep.equal({ isHeld: true, ops: [] });
      }
      void outcome.value?.release();
      await context.answer('revoke');
      await advance(900_000);
      expect(context.ops).to.deep.equal([]);
    });

    it('a lock that is lost or released stops watching its key', async () => {
      for (const isLost of [true, false]) {
        const { own, outcome } = await enqueue();
        await context.answer('list', page([own]));
        if (isLost) await context.replaceCluster();
        else {
          void outcome.value?.release();
          await context.answer('revoke');
        }
        expect([context.stream.isClosed, context.handles.size, outcome.value?.lost.aborted]).to.deep.equal([
          true,
          0,
          isLost,
        ]);
      }
    });

    it('a lost lock is not revoked in a cluster that has replaced its own, where the id may be in use', async () => {
      for (const isReplaced of [false, true]) {
        const { own, outcome } = await enqueue();
        await context.answer('list', page([own]));
        await advance(811_000);
        await context.refuse('renew', 'TIMEOUT');
        await outcome.value?.release();
        await advance(90_000);
        await (await context.take('revoke', { lease: 7 })).fail(errorOf('NO_LEADER'));
        if (isReplaced) await context.replaceCluster();
        await advance(1_000);
        expect(context.pending.splice(0).map(({ op }) => op)).to.deep.equal(isReplaced ? [] : ['revoke']);
      }
    });

    it('a candidate with an explicit timeout gives up only until it has been in the queue', async () => {
      const first = outcomeOf(elect(context, 'job', 'me', {}, true));
      await answerProbe();
      await context.refuse('grant', 'TIMEOUT');
      const second = outcomeOf(elect(context, 'job', 'me', {}, true));
      await answerProbe();
      await context.answer('grant', { lease: 7, ttl: 900 });
      await context.answer('txn', written('a', 'b'));
      await context.replaceCluster();
      await answerProbe();
      await context.refuse('grant', 'TIMEOUT');
      expect([first.state, second.state]).to.deep.equal(['rejected', 'pending']);
    });
  }),
);
