import { once } from 'node:events';
import { expect } from 'chai';
import type { Client, ClientOptions } from '../../../client/client.ts';
import { slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings, collectProcessWarnings } from '../../shared/warnings.ts';
import { type Operator, setUpOperator } from '../operator.ts';
import { outcomeOf } from '../outcome.ts';

const RECOVERY_MS = 15_000;

/** Its `state` is `pending`, `resolved`, or the code of the error. */
function track(promise: Promise<unknown>): { readonly state: string } {
  const outcome = outcomeOf(promise);
  return {
    get state() {
      return outcome.error?.code ?? outcome.state;
    },
  };
}

describe(
  'locks and elections during a denial',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const warnings = collectProcessWarnings(/is denied|is allowed again/);
    allowWarnings('wrong-passwords');
    const app = (options: ClientOptions = {}): Client => cluster.client(['n1'], { user: 'app', ...options });
    let operator: Operator;
    const repair = () => operator.allowWriting('/elections/', '/locks/', '/once/');

    async function denyFor(durationMs: number): Promise<void> {
      await operator.allowWriting();
      await advance(durationMs);
      await repair();
    }

    beforeEach(async () => {
      warnings.length = 0;
      operator = await setUpOperator(cluster);
      await repair();
    });
    afterEach(() => {
      delete process.env.RAFTLINE_PASSWORD_FILE;
    });

    it('a candidate that has never joined the queue is rejected', async () => {
      await operator.allowWriting();
      expect(await failureOf(app().elect('job', 'a'))).to.include({ code: 'DENIED' });
      expect(await failureOf(app().lead('job', 'a', async () => {}))).to.include({ code: 'DENIED' });
    });

    it('a waiter for a lock is rejected', async () => {
      await operator.root.lock('job');
      const waiter = track(app().lock('job'));
      await advance(100);
      await denyFor(1_000);
      expect(waiter.state).to.equal('DENIED');
    });

    slow.it('a standby warns once, joins the queue again, and is elected in its turn', async () => {
      const leadership = await operator.root.elect('job', 'root');
      const standby = track(app().elect('job', 'a'));
      await advance(100);
      await denyFor(90_000);
      await advance(RECOVERY_MS);
      expect(standby.state).to.equal('pending');
      expect(warnings).to.have.length(2);
      expect(warnings[1]).to.include('a candidate in the election "job" is allowed again');
      await leadership.resign();
      await advance(100);
      expect(standby.state).to.equal('resolved');
    });

    it('a leader keeps its term through a denial that spans a renewal', async () => {
      const leadership = await app().elect('job', 'a');
      await denyFor(6_000);
      await advance(RECOVERY_MS);
      expect(leadership.isHeld).to.equal(true);
    });

    slow.it('a lasting denial ends the turn after 90% of the TTL, and lead campaigns again', async () => {
      const turns: AbortSignal[] = [];
      const leading = track(
        app().lead('job', 'a', async ({ signal }) => {
          turns.push(signal);
          await once(signal, 'abort');
        }),
      );
      await advance(100);
      await operator.allowWriting();
      await advance(8_700);
      expect(turns[0]?.aborted).to.equal(false);
      await advance(400);
      expect(turns[0]?.reason).to.include({ code: 'DENIED' });
      expect(await operator.root.leader('job')).to.include({ value: 'a' });
      await denyFor(30_000);
      await advance(RECOVERY_MS);
      expect({ ...leading, turns: turns.length }).to.deep.equal({ state: 'pending', turns: 2 });
    });

    it('a job whose role does not cover its record is rejected', async () => {
      await operator.root.request('set-role', { role: 'app', read: ['/once/'], write: ['/locks/'] });
      expect(await failureOf(app().once('job', '2027', () => {}))).to.include({ code: 'DENIED' });
    });

    for (const seconds of [2, 30])
      slow.it(
        `a job that ends in a denial of ${seconds} s is recorded afterwards, and runs once`,
        async () => {
          let runs = 0;
          const job = track(
            app().once('job', '2027', () => {
              runs += 1;
              return advance(500);
            }),
          );
          await advance(100);
          await denyFor(seconds * 1_000);
          await advance(RECOVERY_MS);
          expect({ ...job, runs }).to.deep.equal({ state: 'resolved', runs: 1 });
          expect((await operator.root.get('/once/job/2027')).value).to.match(/^done /);
        },
      );

    it('a denied standby ends with its signal, and with its client', async () => {
      await operator.root.elect('job', 'root');
      const [controller, client] = [new AbortController(), app()];
      const aborted = failureOf(app().elect('job', 'a', { signal: controller.signal }));
      const closed = failureOf(client.elect('job', 'b'));
      await advance(100);
      await operator.allowWriting();
      await advance(100);
      controller.abort();
      await client.close();
      expect(await aborted).to.include({ name: 'AbortError' });
      expect(await closed).to.include({ code: 'SHUTTING_DOWN' });
    });

    slow.it(
      'a campaign fails once its password has been rejected for a minute, unless that is in a file',
      async () => {
        await operator.root.elect('job', 'root');
        const [fixed, fromFile] = [app({ password: 'first' }), app()].map(client =>
          track(client.elect('job', 'a')),
        );
        const states = () => ({ fixed: fixed?.state, fromFile: fromFile?.state });
        await advance(100);
        await operator.setPassword('second');
        await advance(59_000);
        expect(states()).to.deep.equal({ fixed: 'pending', fromFile: 'pending' });
        await advance(20_000);
        expect(states()).to.deep.equal({ fixed: 'UNAUTHENTICATED', fromFile: 'pending' });
      },
    );

    slow.it('the minute starts anew once the password has been accepted', async () => {
      await operator.root.elect('job', 'root');
      const standby = track(app({ password: 'first' }).elect('job', 'a'));
      await advance(100);
      for (const _ of [1, 2]) {
        await operator.setPassword('second');
        await advance(50_000);
        await operator.setPassword('first');
        await advance(RECOVERY_MS);
      }
      expect(standby.state).to.equal('pending');
    });
  }),
);
