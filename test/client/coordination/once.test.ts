import { expect } from 'chai';
import type { Client, ClientError, Turn } from '../../../client/client.ts';
import { ignoring } from '../../../client/errors.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { collect, failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

/** Resolves when the signal is aborted. */
const aborted = (signal: AbortSignal) =>
  eventually('the work is aborted', () => signal.aborted).then(() => undefined);

describe(
  'once(): running a task on only one instance',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    const warnings = collectProcessWarnings(/returned after its signal/);

    /** Begins the work in another process, which can be killed or paused. The work writes a key after `finish`. */
    async function startWorker(name: string) {
      const client = cluster.client();
      const turns: Turn[] = [];
      const { promise: finished, resolve: finish } = Promise.withResolvers<void>();
      const result = client.once(name, '2027', async turn => {
        turns.push(turn);
        await finished;
        await client.set(`/done/${name}`, String(turn.fence), { if: turn.guard });
      });
      await eventually('the work has begun', () => turns.length > 0);
      return { host: cluster.hostOf(client), turns, finish, result };
    }

    const queueLength = async (client: Client, name: string) =>
      (await collect(client.list(`/locks/once/${name}/2027/`))).length;

    slow.it('exactly one of several instances does the work, and later ones skip it', async () => {
      const clients = Array.from({ length: 5 }, () => cluster.client());
      let runs = 0;
      const work = async () => {
        runs += 1;
        await eventually(
          'all instances wait',
          async () => (await queueLength(cluster.client(), 'shared')) === 5,
        );
      };
      const results = await Promise.all(clients.map(client => client.once('shared', '2027', work)));
      expect(results.filter(Boolean)).to.have.length(1);
      expect(await cluster.client().once('shared', '2027', work)).to.equal(false);
      expect(runs).to.equal(1);
      expect(await cluster.client().once('shared', '2028', async () => {})).to.equal(true);
    });

    long.it('another instance takes over when the process that does the work is killed', async () => {
      const first = await startWorker('killed');
      const fences: number[] = [];
      const second = cluster.client().once('killed', '2027', async ({ fence }) => fences.push(fence));
      await eventually('the second waits', async () => (await queueLength(cluster.client(), 'killed')) === 2);
      expect(fences).to.deep.equal([]);
      first.host.kill();
      expect(await second).to.equal(true);
      expect(fences[0]).to.be.greaterThan(Number(first.turns[0]?.fence));
    });

    long.it('the lock is renewed while the work takes longer than its ttl', async () => {
      const client = cluster.client();
      const ttl = 4;
      const work = async ({ signal }: Turn) => {
        await advance(2_000 * ttl);
        expect(signal.aborted).to.equal(false);
      };
      const calls = [client, cluster.client()].map(client => client.once('long', '2027', work, { ttl }));
      expect((await Promise.all(calls)).filter(Boolean)).to.have.length(1);
      expect((await client.get('/once/long/2027')).value).to.match(/^done by /);
    });

    long.it('a paused instance cannot write after another one has taken over', async () => {
      const first = await startWorker('paused');
      first.host.pause();
      const client = cluster.client();
      const work = ({ guard, fence }: Turn) => client.set('/done/paused', String(fence), { if: guard });
      expect(await client.once('paused', '2027', work)).to.equal(true);
      const { value } = await client.get('/done/paused');
      first.finish();
      first.host.resume();
      expect(await first.result).to.equal(false);
      expect(first.turns.map(({ signal }) => signal.aborted)).to.deep.equal([true]);
      expect((await client.get('/done/paused')).value).to.equal(value);
    });

    long.it('work that is completed after its lock was lost is not done again', async () => {
      const client = cluster.client(undefined, { timeout: 1_000 });
      let runs = 0;
      const work = async ({ signal }: Turn) => {
        runs += 1;
        for (const node of cluster.nodes) node.pause();
        await aborted(signal);
        for (const node of cluster.nodes) node.resume();
      };
      expect(await client.once('outage', '2027', work, { ttl: 1 })).to.equal(true);
      expect(await client.once('outage', '2027', work)).to.equal(false);
      expect(runs).to.equal(1);
    });

    it('work that returns after its lock is lost counts as done, with a warning', async () => {
      const client = cluster.client();
      warnings.length = 0;
      let runs = 0;
      const work = async ({ signal, guard }: Turn) => {
        runs += 1;
        await cluster.client().remove(guard.key);
        await aborted(signal);
      };
      expect({ hasRun: await client.once('cut', '2027', work), runs }).to.deep.equal({
        hasRun: true,
        runs: 1,
      });
      expect(await client.once('cut', '2027', () => {})).to.equal(false);
      expect(warnings).to.have.length(1);
      expect(warnings[0]).to.match(/the job "cut" \(run "2027"\) .* signal\.throwIfAborted\(\)/);
    });

    it('work that stops with throwIfAborted is left to the next caller, without a warning', async () => {
      const client = cluster.client();
      const shutdown = new AbortController();
      warnings.length = 0;
      const work = ({ signal }: Turn) => {
        shutdown.abort();
        signal.throwIfAborted();
      };
      const error = await failureOf(client.once('thrown', '2027', work, { signal: shutdown.signal }));
      expect(error).to.equal(shutdown.signal.reason);
      expect(await client.once('thrown', '2027', () => {})).to.equal(true);
      expect(warnings).to.deep.equal([]);
    });

    slow.it('failed work is retried by the next instance until the attempt limit is reached', async () => {
      const clients = Array.from({ length: 4 }, () => cluster.client());
      let runs = 0;
      const work = async () => {
        runs += 1;
        throw new Error(`fault ${runs}`);
      };
      const errors = await Promise.all(
        clients.map(client => failureOf(client.once('faulty', '2027', work, { attempts: 2 }))),
      );
      const messages = errors.map(({ message }) => message).sort();
      expect(messages.slice(0, 2)).to.deep.equal(['fault 1', 'fault 2']);
      for (const message of messages.slice(2)) expect(message).to.contain('has begun 2 times');
      expect(runs).to.equal(2);
      const [client] = clients as [Client];
      expect(await failureOf<ClientError>(client.once('faulty', '2027', work, { attempts: 2 }))).to.include({
        code: 'CONFLICT',
        definite: true,
        retry: false,
      });
      await client.remove('/once/faulty/2027');
      expect(await client.once('faulty', '2027', async () => {})).to.equal(true);
    });

    slow.it('the marker key of once() expires after the time given by the keep option', async () => {
      const client = cluster.client();
      expect(await client.once('forgotten', '2027', async () => {}, { keep: 1 })).to.equal(true);
      await eventually(
        'the record has expired',
        async () => (await client.get('/once/forgotten/2027')).value === null,
      );
      expect(await collect(client.list('/locks/once/forgotten/'))).to.deep.equal([]);
      expect(await client.once('forgotten', '2027', async () => {})).to.equal(true);
    });

    it('an id without a time is refused before anything runs, unless keep is given', async () => {
      const client = cluster.client();
      const { rev } = await client.get('/once/migrate/v42');
      const error = await failureOf<ClientError>(client.once('migrate', 'v42', () => expect.fail('it ran')));
      expect(error).to.include({ code: 'BAD_REQUEST' });
      expect(error.message).to.include('keep: Infinity');
      expect(await client.get('/once/migrate/v42')).to.include({ value: null, rev });
      expect(await client.once('migrate', 'v42', () => {}, { keep: 60 })).to.equal(true);
    });

    it('without keep, the record of an attempt expires after a day, and that of a finished run does not', async () => {
      const client = cluster.client();
      const id = '20270108120000_add_users';
      await failureOf(client.once('migrate', id, () => Promise.reject(new Error('failed'))));
      const { lease } = await client.get(`/once/migrate/${id}`);
      const { leases } = await client.request('leases', { lease: Number(lease) });
      expect(leases).to.have.nested.property('[0].ttl', 86_400);
      await client.once('migrate', id, () => {});
      await client.request('revoke', { lease: Number(lease) }).catch(ignoring('LEASE_NOT_FOUND'));
      expect((await client.get(`/once/migrate/${id}`)).lease).to.equal(undefined);
      expect(await client.once('migrate', id, () => expect.fail('it ran again'))).to.equal(false);
    });

    slow.it('keep: Infinity records a run for good, also after an attempt whose record expires', async () => {
      const client = cluster.client();
      await failureOf(client.once('lasting', 'v42', () => Promise.reject(new Error('failed')), { keep: 1 }));
      expect(await client.once('lasting', 'v42', () => {}, { keep: Infinity })).to.equal(true);
      await advance(5_000);
      const record = await client.get('/once/lasting/v42');
      expect(record.value).to.match(/^done /);
      expect(record.lease).to.equal(undefined);
    });

    it('once() skips work whose marker key was set manually', async () => {
      const client = cluster.client();
      await client.set('/once/skipped/2027', 'not this year');
      expect(await client.once('skipped', '2027', () => expect.fail('it was skipped'))).to.equal(false);
    });

    it('a missing name or id and an unknown option are rejected', async () => {
      const client = cluster.client();
      for (const [name, id] of [
        ['', '2027'],
        ['name', ''],
      ] as const)
        expect(await failureOf<ClientError>(client.once(name, id, async () => {}))).to.include({
          code: 'BAD_REQUEST',
        });
      for (const options of [
        { keep: 0 },
        { keep: -Infinity },
        { attempts: Infinity },
        { attempts: 0 },
        { attempts: 1.5 },
      ])
        expect(await failureOf<ClientError>(client.once('a', '2027', async () => {}, options))).to.include({
          code: 'BAD_REQUEST',
        });
      const misspeltOptions = { kept: 5 } as object;
      expect((await failureOf(client.once('a', '2027', async () => {}, misspeltOptions))).message).to.contain(
        'kept',
      );
    });
  }),
);

describe(
  'lead(): running a task on the elected leader',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    it('lead() restarts its callback with a higher fencing token after each loss of leadership, until the callback returns', async () => {
      const client = cluster.client();
      const fences: number[] = [];
      const work = async ({ signal, fence, guard }: Turn) => {
        fences.push(fence);
        if (fences.length === 3) return 'finished';
        await client.remove(guard.key);
        await aborted(signal);
        if (fences.length === 2) throw signal.reason;
        return 'stopped';
      };
      expect(await client.lead('lost', 'me', work)).to.equal('finished');
      expect(fences).to.deep.equal([...new Set(fences)].sort((a, b) => a - b));
      expect(fences).to.have.length(3);
      expect(await client.leader('lost')).to.equal(null);
    });

    slow.it(
      'lead() restarts its callback after a guarded write fails because leadership was lost',
      async () => {
        const client = cluster.client();
        let runs = 0;
        const work = async ({ guard }: Turn) => {
          runs += 1;
          if (runs === 1) await client.remove(guard.key);
          await client.set('/lead-test/guarded', String(runs), { if: guard });
        };
        await client.lead('guarded', 'me', work);
        expect((await client.get('/lead-test/guarded')).value).to.equal('2');
      },
    );

    long.it('lead() restarts its callback after an outage that outlasts the request timeout', async () => {
      const client = cluster.client(undefined, { timeout: 600 });
      let runs = 0;
      const work = async ({ signal }: Turn) => {
        runs += 1;
        if (runs === 2) return;
        for (const node of cluster.nodes) node.pause();
        await aborted(signal);
        const failed = await failureOf<ClientError>(client.get('/any'));
        expect(failed).to.include({ code: 'TIMEOUT' });
        for (const node of cluster.nodes) node.resume();
      };
      await client.lead('outage', 'me', work, { ttl: 1 });
      expect(runs).to.equal(2);
    });

    slow.it('an exception in the callback gives up leadership, and another client takes over', async () => {
      const [firstClient, second] = [cluster.client(), cluster.client()];
      const first = firstClient.lead('faulty', 'one', async () => {
        throw new Error('a fault');
      });
      expect((await failureOf(first)).message).to.equal('a fault');
      expect(await second.lead('faulty', 'two', async () => (await second.leader('faulty'))?.value)).to.equal(
        'two',
      );
    });

    slow.it(
      'closing the client ends lead() without an error, for both a leader and a candidate',
      async () => {
        const [first, second] = [cluster.client(), cluster.client()];
        const leading = first.lead('closed', 'one', async ({ signal }) => {
          await aborted(signal);
          throw signal.reason;
        });
        await eventually('the first leads', async () => (await second.leader('closed'))?.value === 'one');
        const waitingCandidate = second.lead('closed', 'two', () => expect.fail('the node is the leader'));
        const queueEntries = () => collect(cluster.client().list('/elections/closed/'));
        await eventually('the second waits', async () => (await queueEntries()).length === 2);
        await second.close();
        await first.close();
        expect(await Promise.all([leading, waitingCandidate])).to.deep.equal([undefined, undefined]);
      },
    );

    it('lead() resigns and returns when its signal is aborted', async () => {
      const client = cluster.client();
      const stop = new AbortController();
      await client.lead(
        'told',
        'me',
        async ({ signal }) => {
          stop.abort();
          await aborted(signal);
        },
        { signal: stop.signal },
      );
      expect(await client.leader('told')).to.equal(null);
      expect(
        await failureOf(client.lead('told', 'me', aborted as never, { signal: stop.signal })),
      ).to.include({
        name: 'AbortError',
      });
    });
  }),
);
