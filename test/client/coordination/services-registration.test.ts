import { expect } from 'chai';
import { Registration } from '../../../client/coordination/registration.ts';
import { countInstances, Services } from '../../../client/coordination/services.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { outcomeOf } from '../outcome.ts';
import { entry, errorOf, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'the registration of an instance',
  simulated(() => {
    let context: ScriptedContext;
    const warnings = collectProcessWarnings(/the registration of/);
    beforeEach(() => {
      warnings.length = 0;
      context = new ScriptedContext();
    });

    const KEY = '/services/web/a';
    const INSTANCE = { id: 'a', address: 'here' };
    const VALUE = '{"address":"here"}';
    const REMOVED = [{ type: 'remove', key: KEY }];
    const written = (mod: number, lease?: number, value = VALUE) => [
      { type: 'set', key: KEY, value, mod, lease },
    ];

    /** Registers with the lease 7 at revision 5. `states` records each notification. */
    async function register() {
      const registering = Registration.register(context, 'web', INSTANCE, { ttl: 900 });
      await context.answer('grant', { lease: 7, ttl: 900 });
      await context.answer('set', { mod: 5 }, { key: KEY, value: VALUE, lease: 7 });
      const registration = await registering;
      expect(registration.isThere).to.equal(true);
      const states: unknown[] = [];
      const removeListener = registration.onChange(() =>
        states.push(registration.failure?.message ?? registration.successor?.address ?? registration.isThere),
      );
      await context.answer('get', { rev: 5, ...entry(KEY, VALUE, 5, { lease: 7 }) });
      await context.stream.accept(5);
      expect([registration.instance, registration.successor, context.ops]).to.deep.equal([
        INSTANCE,
        undefined,
        [],
      ]);
      return { registration, states, removeListener };
    }

    it('a removed key is written again under the same lease, without notifying the listeners', async () => {
      const { registration, states } = await register();
      await context.stream.push(6, REMOVED);
      expect(registration.isThere).to.equal(false);
      await context.answer('set', { mod: 9 }, { lease: 7, if: { absent: true } });
      await context.stream.push(8, REMOVED);
      expect([registration.isThere, states, context.ops]).to.deep.equal([true, [], []]);
    });

    it('a key that was overwritten without a lease is written again', async () => {
      const { states } = await register();
      await context.stream.push(6, written(6));
      await context.answer('set', { mod: 7 }, { if: { mod: 6 } });
      expect(states).to.deep.equal([false, true]);
    });

    it('a successor is left alone and reported, even if its value is malformed', async () => {
      const { registration, states, removeListener } = await register();
      await context.stream.push(6, written(6, 8, '{"address":"there","meta":1}'));
      expect(registration.successor).to.deep.equal({ id: 'a', address: 'there', meta: 1 });
      await context.stream.push(7, written(7, 8, 'junk'));
      removeListener();
      await context.stream.push(8, written(8, 8));
      expect([states, registration.isThere, context.ops]).to.deep.equal([['there', 'junk'], false, []]);
    });

    it('the late reply to a write does not hide a successor that the watch has reported since', async () => {
      const { registration } = await register();
      await context.stream.push(6, REMOVED);
      await context.stream.push(8, written(8, 8, 'there'));
      await context.answer('set', { mod: 7 });
      expect([registration.successor?.address, context.ops]).to.deep.equal(['there', []]);
    });

    it('after a conflict, the key is written again only once the watch has reported the change', async () => {
      const { registration } = await register();
      await context.stream.push(6, REMOVED);
      await context.refuse('set', 'CONFLICT');
      expect([context.ops, registration.failure]).to.deep.equal([[], undefined]);
      await context.stream.push(7, written(7));
      await context.stream.push(8, written(8));
      expect(context.ops).to.deep.equal(['set']);
      await context.refuse('set', 'CONFLICT');
      await context.take('set', { if: { mod: 8 } });
    });

    it('temporary errors and exceeded quotas are retried with backoff, and an expired lease is replaced', async () => {
      const { registration, states } = await register();
      await context.stream.push(6, REMOVED);
      for (const [code, delayMs] of [
        ['NO_LEADER', 25],
        ['LIMIT_REACHED', 50],
      ] as const) {
        await context.refuse('set', code);
        await advance(delayMs - 5);
        expect(context.ops).to.deep.equal([]);
        await advance(10);
      }
      await context.refuse('set', 'LEASE_NOT_FOUND');
      await context.answer('revoke', {}, { lease: 7 });
      await advance(110);
      await context.answer('grant', { lease: 8, ttl: 900 });
      await context.answer('set', { mod: 7 }, { lease: 8 });
      expect([states, registration.failure]).to.deep.equal([[false, true], undefined]);
    });

    it('an exceeded quota that lasts is reported in `failure` and one warning until the write succeeds', async () => {
      const { states } = await register();
      await context.stream.push(6, REMOVED);
      for (let attempt = 1; attempt <= 20; attempt += 1) {
        await context.refuse('set', 'LIMIT_REACHED');
        await advance(1_000);
      }
      await context.answer('set', { mod: 8 });
      await advance(1);
      expect(states).to.deep.equal([false, 'LIMIT_REACHED it is', true]);
      expect(warnings).to.deep.equal([
        'RaftlineWarning: the registration of "web/a" is rejected, and keeps retrying: LIMIT_REACHED it is',
        'RaftlineWarning: the registration of "web/a" is accepted again',
      ]);
    });

    it('a denied write is retried, and is reported in `failure` and one warning until it succeeds', async () => {
      const { states } = await register();
      await context.stream.push(6, REMOVED);
      for (const delayMs of [750, 1_500]) {
        await context.refuse('set', 'DENIED');
        await advance(delayMs - 5);
        expect({ states, ops: context.ops }).to.deep.equal({ states: ['DENIED it is'], ops: [] });
        await advance(10);
      }
      await context.answer('set', { mod: 8 });
      await advance(1);
      expect(states).to.deep.equal(['DENIED it is', true]);
      expect(warnings).to.deep.equal([
        'RaftlineWarning: the registration of "web/a" is rejected, and keeps retrying: DENIED it is',
        'RaftlineWarning: the registration of "web/a" is accepted again',
      ]);
    });

    it('the watch of the key is started again after any error, and a denial is reported meanwhile', async () => {
      const { states } = await register();
      await context.stream.end('CLUSTER_MISMATCH');
      expect(context.ops).to.deep.equal([]);
      await advance(20);
      await context.refuse('get', 'CLUSTER_MISMATCH');
      await advance(20);
      expect(context.ops).to.deep.equal([]);
      await advance(10);
      await context.refuse('get', 'DENIED');
      expect(states).to.deep.equal(['DENIED it is']);
      await advance(2_260);
      await context.answer('get', { rev: 6, ...entry(KEY, VALUE, 5, { lease: 7 }) });
      expect(states).to.deep.equal(['DENIED it is', true]);
    });

    it('a denied renewal is repeated with the same lease', async () => {
      const { states } = await register();
      await advance(300_010);
      await context.refuse('renew', 'DENIED');
      await advance(30);
      await context.answer('renew', {}, { lease: 7 });
      expect({ states, ops: context.ops }).to.deep.equal({ states: ['DENIED it is', true], ops: [] });
    });

    it('once the lease has lapsed, a denied renewal is repeated less often', async () => {
      await register();
      await advance(900_000);
      await context.refuse('renew', 'UNAUTHENTICATED');
      await advance(740);
      expect(context.ops).to.deep.equal([]);
      await advance(20);
      await context.take('renew', { lease: 7 });
    });

    it('a renewal after the TTL still gets a third of the TTL to answer, and makes the instance count again', async () => {
      const { states } = await register();
      await advance(900_000);
      expect(states).to.deep.equal([false]);
      await context.refuse('renew', 'NO_LEADER');
      await advance(30);
      const renewal = await context.take('renew', { lease: 7 });
      expect(renewal.options.timeout).to.equal(300_000);
      await renewal.succeed();
      expect({ states, ops: context.ops }).to.deep.equal({ states: [false, true], ops: [] });
    });

    describe('after a restore', () => {
      const REV = NEW_CLUSTER_OFFSET + 4;
      const OTHER = '{"address":"there"}';

      /** Replaces the cluster during an outage that has outlasted the lease, and lets the watch read the key. */
      async function restoreWith(value: string | null, mod: number): Promise<void> {
        await advance(900_000);
        const renewal = await context.take('renew');
        await context.replaceCluster();
        await renewal.fail(errorOf('CLUSTER_MISMATCH'));
        await context.stream.end('CLUSTER_MISMATCH');
        const [read] = context.pending.splice(context.ops.indexOf('get'), 1);
        await read?.succeed({ rev: REV, ...entry(KEY, value, mod, { lease: 3 }) });
        await context.stream.accept(REV);
      }

      it('an older key is taken at once, and the old lease is neither renewed nor revoked', async () => {
        const { registration } = await register();
        await restoreWith(OTHER, 4);
        expect(registration.successor).to.equal(undefined);
        await context.answer('grant', { lease: 8, ttl: 900 });
        await context.answer('set', { mod: REV + 1 }, { lease: 8, if: { mod: 4 } });
        await advance(2_000);
        expect({ isThere: registration.isThere, ops: context.ops }).to.deep.equal({ isThere: true, ops: [] });
      });

      it('an older key is no successor if it is read before the client has noticed the restore', async () => {
        const { registration, states } = await register();
        await context.stream.end('COMPACTED');
        await context.answer('get', { rev: REV, ...entry(KEY, OTHER, 4, { lease: 3 }) });
        await context.stream.accept(REV);
        await restoreWith(OTHER, 4);
        await context.answer('grant', { lease: 8, ttl: 900 });
        await context.answer('set', { mod: REV + 1 }, { lease: 8, if: { mod: 4 } });
        expect(registration.isThere).to.equal(true);
        expect(states).not.to.include('there');
      });

      for (const [title, mod] of [
        ['a key that was written since is left alone', REV],
        ['a successor that only the backup has seen is left alone', 6],
      ] as const)
        it(title, async () => {
          const { registration } = await register();
          await restoreWith(OTHER, mod);
          await context.answer('grant', { lease: 8, ttl: 900 });
          expect(registration.successor?.address).to.equal('there');
          expect(context.ops).to.deep.equal([]);
        });

      it('a replaced instance leaves even an older key to its successor', async () => {
        const { registration } = await register();
        await context.stream.push(6, written(6, 8, OTHER));
        await restoreWith(VALUE, 5);
        await advance(1_000_000);
        expect({ isThere: registration.isThere, ops: context.ops }).to.deep.equal({
          isThere: false,
          ops: [],
        });
      });

      it('a replaced instance gives its successor one TTL to write a missing key', async () => {
        await register();
        await context.stream.push(6, written(6, 8, OTHER));
        await restoreWith(null, 0);
        await advance(899_000);
        expect(context.ops).to.deep.equal([]);
        await advance(2_000);
        await context.answer('grant', { lease: 8, ttl: 900 });
        await context.take('set', { if: { absent: true } });
      });
    });

    it('a second call with an unknown outcome hands the key back before it revokes its lease', async () => {
      const { registration } = await register();
      const second = outcomeOf(Registration.register(context, 'web', { id: 'a', address: 'new' }, {}, true));
      await context.answer('grant', { lease: 8, ttl: 10 });
      await context.stream.push(6, written(6, 8, '{"address":"new"}'));
      await context.refuse('set', 'TIMEOUT');
      expect({ code: second.error?.code, ops: context.ops }).to.deep.equal({ code: 'TIMEOUT', ops: ['set'] });
      await context.answer('set', { mod: 7 }, { value: VALUE, lease: 7, if: { lease: 8 } });
      await context.answer('revoke', {}, { lease: 8 });
      expect(registration.isThere).to.equal(true);
    });

    it('the later of two concurrent calls wins, even if it is answered first', async () => {
      const first = Registration.register(context, 'web', { id: 'a', address: 'old' });
      const second = Registration.register(context, 'web', INSTANCE);
      await context.answer('grant', { lease: 7, ttl: 10 });
      await context.answer('grant', { lease: 8, ttl: 10 });
      await context.take('set', { lease: 7 });
      await context.answer('set', { mod: 5 }, { lease: 8 });
      await context.answer('set', { mod: 7 }, { value: VALUE, lease: 8, if: { lease: 7 } });
      expect(context.ops).to.deep.equal(['get', 'revoke']);
      expect({ first: (await first).isThere, second: (await second).isThere }).to.deep.equal({
        first: false,
        second: true,
      });
    });

    it('a lost lease is reported, and the key is taken over with a new one', async () => {
      const { states } = await register();
      await advance(300_010);
      await context.refuse('renew', 'LEASE_NOT_FOUND');
      expect(states).to.deep.equal([false]);
      await context.answer('grant', { lease: 8, ttl: 900 });
      await context.answer('set', { mod: 7 }, { lease: 8, if: { mod: 5 } });
      expect(states).to.deep.equal([false, true]);
    });

    it('in a replaced cluster, the revisions and lease ids of the old one mean nothing', async () => {
      const { registration } = await register();
      await context.replaceCluster();
      await context.answer('grant', { lease: 1, ttl: 900 });
      await context.answer('set', { mod: 2 }, { lease: 1, if: { absent: true } });
      expect(registration.isThere).to.equal(true);
      await context.stream.push(6, written(6, 7, 'there'));
      expect(registration.successor?.address).to.equal('there');
    });

    it('withdrawing revokes the lease and ends the watch, without a notification or a failure', async () => {
      const { registration, states } = await register();
      void registration[Symbol.asyncDispose]();
      await context.answer('revoke');
      expect([registration.isThere, registration.failure, states]).to.deep.equal([false, undefined, []]);
      expect([context.stream.isClosed, context.handles.size]).to.deep.equal([true, 0]);
    });

    it('a registration that is rejected revokes its lease, and one that is ended reports by what', async () => {
      const denied = outcomeOf(Registration.register(context, 'web', INSTANCE));
      await context.answer('grant', { lease: 7, ttl: 10 });
      await context.refuse('set', 'DENIED');
      await context.answer('revoke');
      const controller = new AbortController();
      const aborted = outcomeOf(
        Registration.register(context, 'web', INSTANCE, { signal: controller.signal }),
      );
      const closed = outcomeOf(Registration.register(context, 'web', INSTANCE));
      await context.refuse('grant', 'NO_LEADER');
      controller.abort();
      await context.close();
      expect([denied.error?.code, aborted.error?.name, closed.error?.code]).to.deep.equal([
        'DENIED',
        'AbortError',
        'SHUTTING_DOWN',
      ]);
    });

    it('only leased keys with an address count as instances, on all pages', async () => {
      const leased = (key: string, value = VALUE) => entry(`/services/${key}`, value, 1, { lease: 7 });
      const counts = countInstances(context);
      await context.answer(
        'list',
        { entries: [leased('stray'), leased('db/1'), leased('db/2', '{}')], next: 'x' },
        { values: true },
      );
      const entries = [leased('db/3'), leased('web/eu/1'), entry('/services/web/2', VALUE)];
      await context.answer('list', { entries, next: null }, { after: 'x' });
      expect([...(await counts)]).to.deep.equal([
        ['db', 2],
        ['web/eu', 1],
      ]);
      const services = new Services(context, 'web');
      void services.ready;
      await context.refuse('list', 'NO_LEADER');
      await context.answer('list', { entries: [leased('web/a'), ...entries.slice(1)], next: null });
      expect(services.list()).to.deep.equal([INSTANCE]);
      services.close();
      await services.ended;
    });
  }),
);
