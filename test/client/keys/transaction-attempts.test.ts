import { getEventListeners } from 'node:events';
import { expect } from 'chai';
import type { Condition } from '../../../client/client.ts';
import { Speculation } from '../../../client/keys/speculation.ts';
import { type Transaction, transaction } from '../../../client/keys/transaction.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { flush, outcomeOf } from '../outcome.ts';
import { entry, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'the attempts of a transaction',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    const CONFLICTED = { succeeded: false, results: [] };
    const increment = async (tx: Transaction) => tx.set('/n', String(Number(await tx.get('/n')) + 1));

    it('a commit has the reads as conditions, the merged writes and the message', async () => {
      const { signal } = new AbortController();
      const work = async (tx: Transaction) => {
        tx.set('/old/a', '1');
        tx.set('/leased', '1', { lease: 7 });
        tx.remove({ prefix: '/old/' });
        tx.remove({ prefix: '/other/' });
        tx.remove('/gone');
        tx.add('/n', 1, { ttl: 5 });
        tx.add('/n', 2, { ttl: 9 });
        tx.add('/n', 4, { window: 60 });
        tx.add('/n', 8, { window: 90 });
        tx.add('/leased');
        return Promise.all(['/n', '/n', '/gone', '/old/a', '/leased'].map(key => tx.get(key)));
      };
      const result = transaction(context, work, { message: 'why', signal, timeout: 1_000 });
      await advance(400);
      await context.answer('get', entry('/n', '100', 3));
      const commit = await context.take('txn');
      expect(commit.options.timeout).to.be.closeTo(600, 3);
      expect(commit.options.signal).to.equal(signal);
      expect(commit.fields).to.deep.equal({
        if: [{ key: '/n', mod: 3 }],
        then: [
          { op: 'remove', prefix: '/old/' },
          { op: 'remove', prefix: '/other/' },
          { op: 'set', key: '/leased', value: '1', lease: 7 },
          { op: 'add', key: '/leased', by: 1 },
          { op: 'remove', key: '/gone' },
          { op: 'add', key: '/n', by: 3, ttl: 5 },
          { op: 'add', key: '/n', by: 12, window: 60 },
        ],
        message: 'why',
      });
      await commit.succeed({ succeeded: true });
      expect(await result).to.deep.equal(['115', '115', null, null, '2']);
      expect(getEventListeners(signal, 'abort')).to.have.length(2); // those of the two scripted requests
    });

    it('a transaction that only reads one key sends no commit, unless it has a condition', async () => {
      const result = transaction(context, tx => tx.get('/k'));
      await context.answer('get', entry('/k', 'v'));
      expect(await result).to.equal('v');
      void outcomeOf(transaction(context, () => {}, { if: { key: '/k', exists: true } }));
      await context.take('txn', { else: [{ op: 'get', key: '/k' }] });
      void outcomeOf(
        transaction(context, tx => {
          tx.remove({ prefix: '/a/' });
          tx.remove('/b');
        }),
      );
      expect((await context.take('txn')).fields).to.have.keys('then');
    });

    it('a transaction may have exactly as many reads and writes as a node accepts', async () => {
      const run = (conditions: number) => {
        const guards = Array.from({ length: conditions }, () => ({ key: '/k', mod: 1 }));
        return outcomeOf(
          transaction(
            context,
            tx => {
              for (let n = 0; n < 128; n += 1) tx.remove(`/${n}`);
            },
            { if: guards },
          ),
        );
      };
      const [, tooMany] = [run(LIMITS.conditions), run(LIMITS.conditions + 1)];
      await flush();
      expect([context.ops, tooMany?.error?.code]).to.deep.equal([['txn'], 'BAD_REQUEST']);
    });

    it('each kind of condition ends the transaction if it fails, and lets it retry if it holds', async () => {
      const stored = { key: '/g', value: 'v', create: 2, mod: 3, version: 4 };
      const missing = entry('/g', null, 0);
      const cases: [object, object, object][] = [
        [{ mod: 3 }, stored, missing],
        [{ create: 2 }, stored, missing],
        [{ version: 4 }, stored, missing],
        [{ value: 'v' }, stored, missing],
        [{ exists: true }, stored, missing],
        [{ absent: true }, missing, stored],
      ];
      for (const [condition, holding, failing] of cases) {
        const guard = { key: '/g', ...condition } as Condition;
        const outcome = outcomeOf(transaction(context, () => {}, { if: [guard, { ...guard, key: '/h' }] }));
        await context.answer('txn', { succeeded: false, results: [holding, holding] });
        await advance(5);
        await context.answer('txn', { succeeded: false, results: [failing, failing] });
        expect(outcome.error?.failure, JSON.stringify(condition)).to.include({ code: 'CONFLICT', key: '/g' });
      }
    });

    it('the backoff grows with the duration and number of the attempts, and never passes the deadline', async () => {
      const outcome = outcomeOf(transaction(context, tx => tx.set('/k', 'v'), { timeout: 2_700 }));
      for (const delayMs of [200, 400, 500]) {
        await advance(395);
        await context.answer('txn', CONFLICTED);
        await advance(delayMs - 12);
        expect(context.ops).to.deep.equal([]);
        await advance(17);
        expect(context.ops).to.deep.equal(['txn']);
      }
      await advance(200);
      await context.answer('txn', CONFLICTED);
      expect(outcome.error).to.include({ code: 'CONFLICT', retry: true });
      expect(outcome.error?.message).to.include('in all 4 attempts');
    });

    it('a pending read gets half a second beyond the deadline, and other work gets none', async () => {
      const reading = outcomeOf(transaction(context, tx => tx.get('/k'), { timeout: 1_000 }));
      const stuck = outcomeOf(
        transaction(
          context,
          async tx => {
            await tx.get('/k');
            await new Promise(() => {});
          },
          { timeout: 1_000 },
        ),
      );
      const late = outcomeOf(transaction(context, increment, { timeout: 1_000 }));
      await context.take('get');
      await context.answer('get', entry('/k', 'v'));
      await advance(990);
      expect(stuck.state).to.equal('pending');
      await advance(20);
      expect(stuck.error).to.include({ code: 'TIMEOUT', definite: true });
      await context.answer('get', entry('/n', '1'));
      expect([late.error?.code, context.ops]).to.deep.equal(['TIMEOUT', []]);
      await advance(450);
      expect(reading.state).to.equal('pending');
      await advance(80);
      expect(reading.error?.code).to.equal('TIMEOUT');
    });

    for (const [title, op, code, waitMs, expected] of [
      [
        'a read that times out at the deadline is reported as contention',
        'get',
        'TIMEOUT',
        1_000,
        'in all 1 attempts',
      ],
      ['a read that times out early keeps its error', 'get', 'TIMEOUT', 500, 'TIMEOUT it is'],
      ['a read that is denied at the deadline keeps its error', 'get', 'DENIED', 1_000, 'DENIED it is'],
      ['a commit that times out keeps its unknown outcome', 'txn', 'TIMEOUT', 1_000, 'TIMEOUT it is'],
    ] as const)
      it(`in a retry, ${title}`, async () => {
        const outcome = outcomeOf(transaction(context, increment, { timeout: 1_000 }));
        await context.answer('get', entry('/n', '1'));
        await context.answer('txn', CONFLICTED);
        await advance(5);
        if (op === 'txn') await context.answer('get', entry('/n', '2'));
        await advance(waitMs);
        await context.refuse(op, code);
        expect(outcome.error?.message).to.include(expected);
      });

    it('an abort before the start or during a backoff ends the transaction without another attempt', async () => {
      const never = () => new Promise(() => {});
      expect(await failureOf(transaction(context, never, { signal: AbortSignal.abort() }))).to.include({
        name: 'AbortError',
      });
      const controller = new AbortController();
      let runs = 0;
      const outcome = outcomeOf(
        transaction(context, tx => tx.set('/k', String(++runs)), { signal: controller.signal }),
      );
      await advance(400);
      await context.answer('txn', CONFLICTED);
      controller.abort();
      await flush();
      expect([outcome.error?.name, runs]).to.deep.equal(['AbortError', 1]);
    });

    it('work is rerun in a replaced cluster, unless it has conditions or its commit may have been applied', async () => {
      const rerun = outcomeOf(transaction(context, increment));
      await context.replaceCluster();
      await context.answer('get', entry('/n', '1'));
      await context.answer('get', entry('/n', '5'));
      await context.replaceCluster();
      await context.refuse('txn', 'CLUSTER_MISMATCH', { definite: false });
      const guarded = outcomeOf(transaction(context, increment, { if: { key: '/g', mod: 1 } }));
      await context.replaceCluster();
      await context.answer('get', entry('/n', '1'));
      const denied = outcomeOf(transaction(context, tx => tx.remove('/k')));
      await context.refuse('txn', 'DENIED');
      expect([rerun.error?.definite, guarded.error?.code, denied.error?.code]).to.deep.equal([
        false,
        'CLUSTER_MISMATCH',
        'DENIED',
      ]);
    });

    /** Lets two transactions conflict once. The first then sends its second commit, which is returned. */
    async function contend(first: (tx: Transaction) => unknown, second: (tx: Transaction) => unknown) {
      outcomeOf(transaction(context, first));
      const outcome = outcomeOf(transaction(context, second));
      for (let n = 0; n < 2; n += 1) await context.answer('get', entry('/n', '1'));
      await advance(100);
      await context.answer('txn', CONFLICTED);
      await advance(10);
      await context.answer('txn', CONFLICTED);
      await advance(70);
      await context.answer('get', entry('/n', '5'));
      return { outcome, commit: await context.take('txn') };
    }

    it('a retry reads what an earlier retry has sent, and is conditional on that value', async () => {
      await contend(increment, increment);
      await context.take('txn', {
        if: [{ key: '/n', value: '6' }],
        then: [{ op: 'set', key: '/n', value: '7' }],
      });
    });

    it('a speculative read of a removed key must be confirmed by a commit, even without writes', async () => {
      await contend(
        async tx => {
          await tx.get('/n');
          tx.remove({ prefix: '/' });
        },
        async tx => {
          if ((await tx.get('/n')) !== null) tx.remove('/n');
        },
      );
      await context.take('txn', { if: [{ key: '/n', absent: true }], then: [] });
    });

    it('work that throws after a speculative read is rerun with a real one', async () => {
      const { outcome } = await contend(increment, async tx => {
        if ((await tx.get('/n')) !== '1') throw new Error('unexpected');
        tx.remove('/n');
      });
      await context.answer('get', entry('/n', '2'));
      expect(outcome.error?.message).to.equal('unexpected');
    });

    it('a commit that fails after a speculative read is not repeated', async () => {
      const { outcome } = await contend(increment, increment);
      await context.refuse('txn', 'LEADER_LOST');
      expect([outcome.error?.code, context.ops]).to.deep.equal(['LEADER_LOST', []]);
    });

    it('a chain of speculative reads lasts until its last attempt ends or any attempt fails', async () => {
      const speculation = new Speculation();
      const start = (value: string) => {
        const reads = speculation.startAttempt(context.clock, ['/k'], 100);
        reads.publishValues(() => value);
        return reads;
      };
      const [a, b] = [start('a'), start('b')];
      a.end(true);
      const c = start('c');
      expect([await c.read('/k'), c.hasSpeculated, a.hasSpeculated]).to.deep.equal(['b', true, false]);
      b.end(false);
      const d = start('d'.repeat(1_024));
      c.end(false);
      const [e, f] = [start('e'.repeat(1_025)), start('f')];
      expect([
        await d.read('/k'),
        (await e.read('/k'))?.length,
        await f.read('/k'),
        f.hasSpeculated,
      ]).to.deep.equal([undefined, 1_024, undefined, false]);
      f.end(true);
      expect(await start('g').read('/k')).to.equal(undefined);
    });

    it('a speculative read waits only for a predecessor that is still running, and not longer than its timeout', async () => {
      const speculation = new Speculation();
      const attempts = [1, 2, 3].map(() => speculation.startAttempt(context.clock, ['/k'], 100));
      const reads = attempts.map(attempt => outcomeOf(attempt.read('/k')));
      attempts[0]?.end(false);
      await flush();
      expect(reads.map(({ state }) => state)).to.deep.equal(['resolved', 'resolved', 'pending']);
      await advance(110);
      expect(reads[2]?.state).to.equal('resolved');
    });
  }),
);
