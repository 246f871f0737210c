import { expect } from 'chai';
import { retryUntilAborted } from '../../../client/context/context.ts';
import { runWhileHolding } from '../../../client/coordination/lead.ts';
import type { QueueEntry } from '../../../client/coordination/lock-queue.ts';
import { once } from '../../../client/coordination/once.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { flush, outcomeOf } from '../outcome.ts';
import { errorOf, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'work that runs under a lock',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    /** Runs work whose first turn ends with `firstTurn`. Each later acquisition is a request `lock`. */
    function run(firstTurn: (lose: () => void) => unknown, signal?: AbortSignal) {
      let turns = 0;
      const lostController = new AbortController();
      const acquire = async () => {
        if (turns > 0) await context.request('lock', {});
        const lost = turns > 0 ? new AbortController().signal : lostController.signal;
        const runCallback = (callback: () => unknown) => callback();
        return { lost, key: '/g', create: 3, runCallback, release: async () => {} } as QueueEntry;
      };
      return outcomeOf(
        runWhileHolding(context, signal, acquire, async () =>
          ++turns > 1 ? 'rerun' : firstTurn(() => lostController.abort()),
        ),
      );
    }

    it('after a loss, the result is discarded, and acquiring is retried even at the lease quota', async () => {
      const outcome = run(lose => lose());
      await context.refuse('lock', 'LIMIT_REACHED');
      await advance(30);
      await context.refuse('lock', 'NO_LEADER');
      await advance(55);
      await context.answer('lock');
      const denied = run(lose => lose());
      await context.refuse('lock', 'DENIED');
      expect([outcome.value, denied.error?.code]).to.deep.equal(['rerun', 'DENIED']);
    });

    it('work that is stopped keeps its outcome, even if the lock is lost too', async () => {
      const returned = run(lose => {
        lose();
        return 'first';
      }, AbortSignal.abort());
      const thrown = run(lose => {
        lose();
        throw errorOf('DENIED');
      }, AbortSignal.abort());
      await flush();
      expect([returned.value, thrown.error?.code]).to.deep.equal(['first', 'DENIED']);
    });

    it('an error counts as a loss only if it is a CONFLICT and the key of the guard has changed', async () => {
      const outcomes = (['DENIED', 'CONFLICT', 'CONFLICT', 'CONFLICT'] as const).map(code =>
        run(() => Promise.reject(errorOf(code))),
      );
      await context.answer('get', { create: 3 });
      await context.refuse('get', 'TIMEOUT');
      await context.answer('get', { create: 0 });
      await context.answer('lock');
      expect(outcomes.map(({ value, error }) => value ?? error?.code)).to.deep.equal([
        'DENIED',
        'CONFLICT',
        'CONFLICT',
        'rerun',
      ]);
    });

    it('retries back off, and end once the signal is aborted', async () => {
      const controller = new AbortController();
      const times: number[] = [];
      const start = now();
      const work = async () => {
        if (times.push(Math.round((now() - start) / 25) * 25) === 4) controller.abort();
        throw errorOf('NO_LEADER');
      };
      await failureOf(retryUntilAborted(context, controller.signal, work));
      expect(times).to.deep.equal([0, 25, 75, 175]);
    });

    it('once() stops waiting for its lock when its signal is aborted', async () => {
      const controller = new AbortController();
      const outcome = outcomeOf(once(context, 'job', '2027', () => {}, { signal: controller.signal }));
      await context.answer('get', { value: null });
      expect(context.ops).to.deep.equal(['get', 'grant']);
      controller.abort();
      await flush();
      expect(outcome.error).to.include({ name: 'AbortError' });
    });

    it('once() takes no lock for finished work, passes its signal on, and needs positive integer options', async () => {
      const done = once(context, 'job', '2027', () => {}, {});
      await context.answer('get', { value: 'done' });
      expect(await done).to.equal(false);
      expect(
        await failureOf(once(context, 'job', '2027', () => {}, { signal: AbortSignal.abort() })),
      ).to.include({ name: 'AbortError' });
      for (const options of [{ keep: 0 }, { attempts: 1.5 }])
        expect(await failureOf(once(context, 'job', '2027', () => {}, options))).to.include({
          code: 'BAD_REQUEST',
        });
    });
  }),
);
