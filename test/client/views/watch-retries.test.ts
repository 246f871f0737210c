import { getEventListeners } from 'node:events';
import { expect } from 'chai';
import { followLeader, watch, watchCluster } from '../../../client/views/watch.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { flush, outcomeOf } from '../outcome.ts';
import { entry, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'a watch and its streams',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    const warnings = collectProcessWarnings(/waits for the store|no longer reports/);
    const set = (key: string) => ({ type: 'set', key });

    async function read<T>(iterator: AsyncIterable<T>) {
      const updates: T[] = [];
      const outcome = outcomeOf(
        (async () => {
          for await (const update of iterator) updates.push(update);
        })(),
      );
      await flush();
      return { updates, outcome };
    }

    /** Ends the stream, and returns the time until the next one is opened, to the nearest 25 ms. */
    async function delayAfter(code: 'LEADER_LOST' | 'FUTURE_REV'): Promise<number> {
      const [count, start] = [context.streams.length, now()];
      await context.stream.end(code);
      while (context.streams.length === count && now() < start + 1_000) await advance(5);
      return Math.round((now() - start) / 25) * 25;
    }

    it('a watch yields each revision once, with its attribution, and progress only on request', async () => {
      for (const progress of [false, true]) {
        const { updates } = await read(watch(context, { key: '/k' }, { from: 4, progress }));
        await context.stream.accept(9);
        await context.stream.push(3, [set('/k')]);
        await context.stream.push(4, [set('/k')], { time: 't', user: 'u' });
        await context.stream.push(4, [set('/k')]);
        await context.stream.push(5);
        expect(updates).to.deep.equal([
          { type: 'events', rev: 4, time: 't', user: 'u', events: [set('/k')] },
          ...(progress ? [{ type: 'events', rev: 5, events: [] }] : []),
        ]);
      }
    });

    it('a watch is current from the revision at which its stream started, until the stream ends', async () => {
      const states: boolean[] = [];
      await read(watch(context, { key: '/k' }, { from: 4 }, { onCurrent: state => states.push(state) }));
      await context.stream.accept(6);
      await context.stream.push(5);
      expect(states).to.deep.equal([]);
      await context.stream.push(6);
      await context.stream.end('LEADER_LOST');
      expect(states).to.deep.equal([true, false]);
    });

    it('a watch resumes at once after one failure, backs off after more, and forgets them after a stable second', async () => {
      await read(watch(context, { key: '/k' }));
      const delays = [await delayAfter('LEADER_LOST'), await delayAfter('LEADER_LOST')];
      await context.stream.accept(1);
      await advance(900);
      delays.push(await delayAfter('LEADER_LOST'));
      await context.stream.accept(1);
      await advance(1_100);
      delays.push(await delayAfter('LEADER_LOST'), await delayAfter('LEADER_LOST'));
      expect(delays).to.deep.equal([0, 50, 100, 0, 50]);
    });

    it('a new watch retries FUTURE_REV for one request timeout, and then throws it', async () => {
      const { outcome } = await read(watch(context, { key: '/k' }, { from: 99 }));
      expect(await delayAfter('FUTURE_REV')).to.equal(25);
      await advance(4_800);
      await delayAfter('FUTURE_REV');
      await advance(200);
      expect(outcome.state).to.equal('pending');
      await context.stream.end('FUTURE_REV');
      expect(outcome.error?.code).to.equal('FUTURE_REV');
    });

    it('each node that is behind gets the whole timeout to catch up', async () => {
      await read(watch(context, { key: '/k' }, { from: 9 }));
      await delayAfter('FUTURE_REV');
      await context.stream.accept(9);
      await advance(6_000);
      await delayAfter('FUTURE_REV');
      expect(context.ops).to.deep.equal([]);
    });

    it('only a watch that has never started warns, once, after the request timeout', async () => {
      warnings.length = 0;
      await read(watch(context, { key: '/started' }));
      await context.stream.accept(1);
      await advance(6_000);
      await delayAfter('LEADER_LOST');
      await read(watch(context, { prefix: '/waiting/' }));
      await delayAfter('LEADER_LOST');
      expect(warnings).to.deep.equal([]);
      await advance(5_000);
      await delayAfter('LEADER_LOST');
      await delayAfter('LEADER_LOST');
      expect(warnings).to.have.length(1);
      expect(warnings[0]).to.include('/waiting/');
    });

    it('a reset is retried until it succeeds, and later events that its pages contain are dropped', async () => {
      const { updates } = await read(watch(context, { prefix: '/' }, { initial: true }));
      await context.refuse('list', 'NO_LEADER');
      await context.answer('list', { rev: 5, entries: [entry('/a', '1', 5)], next: '/a' }, { values: true });
      await context.answer(
        'list',
        { rev: 9, entries: [entry('/b', '1', 8), entry('/c', '1', 6)], next: null },
        { after: '/a' },
      );
      expect(context.stream.fields.from).to.equal(6);
      await context.stream.accept(9);
      await context.stream.push(6, [set('/b'), set('/c')]);
      await context.stream.push(8, [set('/a'), set('/b'), set('/c')]);
      await context.stream.push(9, [set('/b')]);
      expect(updates.slice(1)).to.deep.equal([
        { type: 'events', rev: 8, events: [set('/a'), set('/c')] },
        { type: 'events', rev: 9, events: [set('/b')] },
      ]);
      await context.stream.end('LEADER_LOST');
      expect(context.ops).to.deep.equal([]);
    });

    it('a watch that has delivered its reset counts as started', async () => {
      context.failFast = true;
      const { outcome, updates } = await read(watch(context, { key: '/k' }, { initial: true }));
      await context.answer('get', entry('/k', null, 0));
      await context.stream.end('LEADER_LOST');
      expect([outcome.state, updates]).to.deep.equal(['pending', [{ type: 'reset', rev: 1, entries: [] }]]);
    });

    it('after the cluster is replaced, a watch resets only if it has a position, and discards a reset that was under way', async () => {
      const { updates } = await read(watch(context, { key: '/k' }));
      await context.replaceCluster();
      await context.stream.end('CLUSTER_MISMATCH');
      expect(context.ops).to.deep.equal([]);
      await context.stream.accept(5);
      await context.replaceCluster();
      await context.stream.end('CLUSTER_MISMATCH');
      await context.replaceCluster();
      await context.answer('get', entry('/k', 'stale'));
      await context.answer('get', entry('/k', 'fresh', 1, { lease: 7 }));
      expect(updates).to.deep.equal([
        { type: 'reset', rev: 1, entries: [entry('/k', 'fresh', 1, { lease: 7 })] },
      ]);
    });

    it('a slow reader gets up to 4 MiB of buffered pushes, and then a new stream from the next revision', async () => {
      const states: boolean[] = [];
      const updates = watch(
        context,
        { key: '/k' },
        { progress: true },
        { onCurrent: state => states.push(state) },
      );
      const first = updates.next();
      await flush();
      const { stream } = context;
      await stream.accept(1);
      await stream.push(2, [set('/k')], {}, 5_000_000);
      await first;
      await stream.push(3, [set('/k')], {}, 2 ** 22 - 300);
      await stream.push(4);
      await stream.push(5);
      await stream.push(6, [set('/k')], {}, 200);
      expect(stream.isClosed).to.equal(false);
      await stream.push(7, [set('/k')], {}, 1);
      expect(stream.isClosed).to.equal(true);
      const revisions = [(await updates.next()).value?.rev];
      await stream.push(8, [set('/k')], {}, 1);
      revisions.push(...(await read(updates)).updates.map(({ rev }) => rev));
      expect([revisions, context.stream.fields.from, states.at(-1)]).to.deep.equal([[3, 5, 6], 7, false]);
    });

    it('an aborted watch delivers no buffered push, closes its stream, and leaves no listener on the signal', async () => {
      const controller = new AbortController();
      const updates = watch(context, { key: '/k' }, { signal: controller.signal });
      const first = updates.next();
      await flush();
      await context.stream.accept(1);
      await context.stream.push(2, [set('/k')]);
      await first;
      await context.stream.push(3, [set('/k')]);
      expect(getEventListeners(controller.signal, 'abort')).to.deep.equal([]);
      controller.abort();
      await context.replaceCluster();
      expect(await failureOf(updates.next())).to.include({
        name: 'AbortError',
        definite: true,
        retry: false,
      });
      expect(context.stream.isClosed).to.equal(true);
      for (const aborted of [
        watch(context, { key: '/k' }, { signal: controller.signal }),
        watchCluster(context, controller.signal),
      ])
        expect(await failureOf(aborted.next())).to.include({ name: 'AbortError' });
      expect(context.streams).to.have.length(1);
    });

    it('a watch of the cluster survives failovers and a replaced cluster, without repeating events', async () => {
      const [n1, n2, members] = [
        { type: 'leader', id: 'n1' },
        { type: 'leader', id: 'n2' },
        { type: 'members' },
      ];
      const { updates, outcome } = await read(watchCluster(context, undefined, true));
      expect(context.stream.fields).to.deep.equal({ cluster: true });
      await context.stream.accept(1);
      await context.stream.push(1, [n1, members]);
      await context.stream.end('LEADER_LOST');
      await context.replaceCluster();
      await context.stream.end('CLUSTER_MISMATCH');
      await context.stream.accept(1);
      await context.stream.push(1, [n1, members, n2]);
      await context.stream.end('BAD_REQUEST');
      expect([updates, outcome.error?.code]).to.deep.equal([[n1, members, n2], 'BAD_REQUEST']);
    });

    it('a watch of the cluster that cannot start fails only with an explicit timeout', async () => {
      const impatient = await read(watchCluster(context, undefined, true));
      await context.stream.end('NODE_UNREACHABLE');
      const patient = await read(watchCluster(context, undefined));
      await context.stream.end('NODE_UNREACHABLE');
      expect([impatient.outcome.state, patient.outcome.state]).to.deep.equal(['rejected', 'pending']);
    });

    it('a leader listener gets only leader events, and a warning reports its end unless it was removed', async () => {
      warnings.length = 0;
      const controller = new AbortController();
      const events: unknown[] = [];
      void followLeader(context, event => events.push(event), controller.signal);
      await flush();
      await context.stream.accept(1);
      await context.stream.push(1, [{ type: 'members' }, { type: 'leader' }]);
      controller.abort();
      await flush();
      expect([events, warnings]).to.deep.equal([[{ type: 'leader' }], []]);
      void followLeader(context, () => {}, new AbortController().signal);
      await flush();
      await context.stream.end('DENIED');
      expect(warnings).to.have.length(1);
    });
  }),
);
