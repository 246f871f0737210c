import { expect } from 'chai';
import { type ClientError, connect, type Transaction } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { collect, failureOf, reply, startScriptedServer } from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster, UNREACHABLE_ADDRESS } from '../../shared/test-cluster.ts';

describe(
  'transactions in the client',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    it('a transaction is applied in one revision, and reads its own writes', async () => {
      const client = cluster.client();
      await client.remove({ prefix: '/t/' });
      await client.set('/t/a', '1');
      const result = await client.transaction(async tx => {
        expect(await tx.get('/t/a')).to.equal('1');
        expect(await tx.get('/t/none')).to.equal(null);
        tx.set('/t/a', '2');
        tx.set('/t/b', 'new');
        expect(await tx.get('/t/a')).to.equal('2');
        tx.remove('/t/b');
        expect(await tx.get('/t/b')).to.equal(null);
        tx.set('/t/c', 'too');
        return 'done';
      });
      expect(result).to.equal('done');
      const entries = await collect(client.list('/t/', { values: true }));
      expect(entries.map(({ key, value }) => [key, value])).to.deep.equal([
        ['/t/a', '2'],
        ['/t/c', 'too'],
      ]);
      expect(new Set(entries.map(({ mod }) => mod)), 'one revision').to.have.property('size', 1);
    });

    long.it(
      'add() increments a counter without a transaction, and the key expires after its ttl',
      async () => {
        const client = cluster.client();
        await client.remove({ prefix: '/count/' });
        const sums = await Promise.all(
          Array.from({ length: 100 }, () => client.add('/count/a', 1, { ttl: 600 })),
        );
        expect(sums.map(({ value }) => value).sort((a, b) => a - b)).to.deep.equal(
          Array.from({ length: 100 }, (_, n) => n + 1),
        );
        const { lease = 0 } = await client.get('/count/a');
        await client.revoke(lease);
        expect(await client.add('/count/a', -5, { if: { absent: true }, prev: true })).to.include({
          value: -5,
          prev: null,
        });
        expect((await client.add('/count/a')).value).to.equal(-4);
        await client.set('/count/a', 'text');
        expect(await failureOf<ClientError>(client.add('/count/a'))).to.include({ code: 'BAD_REQUEST' });
      },
    );

    slow.it('tx.add() does not read the key, so concurrent adds cause no transaction retry', async () => {
      const client = cluster.client();
      await client.remove({ prefix: '/adds/' });
      await client.set('/adds/a', '1');
      let runs = 0;
      await client.transaction(async tx => {
        runs += 1;
        for (let count = 0; count < 200; count += 1) tx.add('/adds/a');
        tx.add('/adds/new', -2, { ttl: 600 });
        tx.set('/adds/set', '5');
        tx.add('/adds/set', 2);
        await client.add('/adds/a', 10);
        expect(await tx.get('/adds/set')).to.equal('7');
        expect(await tx.get('/adds/new')).to.equal('-2');
      });
      expect(runs).to.equal(1);
      const found = await client.getMany(['/adds/a', '/adds/new', '/adds/set']);
      expect(found.map(({ value }) => value)).to.deep.equal(['211', '-2', '7']);
      expect(found[1]?.lease).to.be.a('number');
      const sum = await client.transaction(async tx => {
        tx.add('/adds/a', 3);
        return tx.get('/adds/a');
      });
      expect([sum, (await client.get('/adds/a')).value]).to.deep.equal(['214', '214']);
    });

    slow.it(
      'a transaction can remove a prefix, and its later writes under that prefix are kept',
      async () => {
        const client = cluster.client();
        for (const app of [client, client.namespace('/prefixes/')]) {
          for (const key of ['/in/a', '/in/b', '/out']) await app.set(key, 'old');
          await app.transaction(async tx => {
            tx.set('/in/c', 'lost');
            tx.remove({ prefix: '/in/' });
            expect(await tx.get('/in/a')).to.equal(null);
            expect(await tx.get('/in/c')).to.equal(null);
            tx.set('/in/b', 'new');
            tx.add('/in/d', 4);
            expect(await tx.get('/in/d')).to.equal('4');
          });
          const found = await app.getMany(['/in/a', '/in/b', '/in/c', '/in/d', '/out']);
          expect(found.map(({ value }) => value)).to.deep.equal([null, 'new', null, '4', 'old']);
        }
      },
    );

    slow.it(
      'a namespaced key with a double leading slash resolves to the same key inside a transaction',
      async () => {
        const app = cluster.client().namespace('/slashes/');
        for (const key of ['a', '//a', '//b']) await app.set(key, key);
        await app.transaction(async tx => {
          expect(await tx.get('//a')).to.equal('//a');
          tx.remove({ prefix: '//' });
          tx.set('//b', 'new');
        });
        const found = await app.getMany(['a', '//a', '//b']);
        expect(found.map(({ value }) => value)).to.deep.equal(['a', null, 'new']);
      },
    );

    long.it(
      '100 conflicting transactions from one client all succeed, regardless of the order of their reads',
      async () => {
        const client = cluster.client();
        const keys = ['/collide/a', '/collide/b'] as const;
        await client.txn({
          then: keys.map(key => ({ op: 'set', key, value: '1000' }) as const),
        });
        const transfer = async (_: unknown, index: number) => {
          const [from, to] = index % 2 === 0 ? keys : ([keys[1], keys[0]] as const);
          await client.transaction(async tx => {
            tx.set(from, String(Number(await tx.get(from)) - (index + 1)));
            tx.set(to, String(Number(await tx.get(to)) + (index + 1)));
          });
        };
        await Promise.all(Array.from({ length: 100 }, transfer));
        // The transfers alternate: 1 to b, 2 to a, 3 to b, and so on. Each of the 50 pairs leaves a with 1 more.
        const entries = await collect(client.list('/collide/', { values: true }));
        expect(entries.map(({ value }) => value)).to.deep.equal(['1050', '950']);
      },
    );

    it('a transaction never fails because of another transaction’s uncommitted value', async () => {
      let txns = 0;
      let heldReply: (() => void) | undefined;
      const server = await startScriptedServer(({ op, id }, socket) => {
        heldReply?.();
        heldReply = undefined;
        if (op === 'get') reply(socket, id, { ok: true, rev: 1, key: '/stock', value: '1', mod: 1 });
        else {
          txns += 1;
          const sendReply = () => reply(socket, id, { ok: true, rev: 2, succeeded: txns > 3, results: [] });
          // The first two commits conflict. The third is held, so that the other retry reads an uncommitted value.
          if (txns === 3) heldReply = sendReply;
          else sendReply();
        }
      });
      const client = connect(server.address, { session: false });
      const purchase = () =>
        client.transaction(async tx => {
          if ((await tx.get('/stock')) === '0') throw new Error('sold out');
          tx.set('/stock', '0');
        });
      await Promise.all([purchase(), purchase()]);
      await client.close();
      await server.close();
      expect(txns).to.be.at.least(4);
    });

    it('a transaction with a misspelt condition is rejected', async () => {
      const client = cluster.client();
      const misspeltTxn = { iff: { key: '/x', mod: 7 }, then: [{ op: 'set', key: '/x', value: '1' }] };
      expect(await failureOf<ClientError>(client.txn(misspeltTxn as never))).to.include({
        code: 'BAD_REQUEST',
      });
      expect((await client.get('/x')).value).to.equal(null);
    });

    it('a transaction whose function throws changes nothing', async () => {
      const client = cluster.client();
      await client.set('/fail/a', '1');
      const error = await failureOf(
        client.transaction(tx => {
          tx.set('/fail/a', '2');
          throw new Error('changed my mind');
        }),
      );
      expect(error.message).to.equal('changed my mind');
      expect((await client.get('/fail/a')).value).to.equal('1');
    });

    it('a transaction is retried if a key that it read has changed', async () => {
      const client = cluster.client();
      await client.set('/again/a', '1');
      let runs = 0;
      await client.transaction(async tx => {
        runs += 1;
        const value = await tx.get('/again/a');
        if (runs === 1) await client.set('/again/a', '10');
        tx.set('/again/b', `saw ${value}`);
      });
      expect(runs).to.equal(2);
      expect((await client.get('/again/b')).value).to.equal('saw 10');
    });

    it('a transaction that reads several keys sees them as of one revision', async () => {
      const client = cluster.client();
      await client.set('/read/a', '1');
      let runs = 0;
      const read = await client.transaction(async tx => {
        runs += 1;
        const a = await tx.get('/read/a');
        if (runs === 1) {
          await client.transaction(other => {
            other.set('/read/a', '2');
            other.set('/read/b', '2');
          });
        }
        return [a, await tx.get('/read/b')];
      });
      expect(read, 'not 1 and 2, which were never there together').to.deep.equal(['2', '2']);
    });

    it('a transaction ends at its timeout or when it is aborted, and changes nothing', async () => {
      const client = cluster.client();
      await client.set('/late/a', '1');
      const hanging = new Promise<never>(() => {});
      const bodies = [
        () => hanging,
        async (tx: Transaction) => {
          tx.set('/late/a', '2');
          await advance(400);
        },
      ];
      for (const work of bodies) {
        const startedAt = now();
        const timeoutError = await failureOf<ClientError>(client.transaction(work, { timeout: 100 }));
        expect(now() - startedAt).to.be.within(100, 101);
        expect(timeoutError).to.include({ code: 'TIMEOUT', definite: true });
        const abort = new AbortController();
        void advance(100).then(() => abort.abort());
        const abortError = await failureOf(client.transaction(work, { signal: abort.signal }));
        expect(abortError.name).to.equal('AbortError');
      }
      await advance(500);
      expect((await client.get('/late/a')).value).to.equal('1');
    });

    it('a transaction rejects with the error of a failed read, and accepts a timeout beyond the Node.js timer limit', async () => {
      const unreachableClient = connect(UNREACHABLE_ADDRESS);
      const read = (tx: Transaction) => tx.get('/a');
      expect(await failureOf<ClientError>(unreachableClient.transaction(read, { timeout: 300 }))).to.include({
        code: 'NODE_UNREACHABLE',
      });
      await unreachableClient.close();
      const slowWork = () => advance(50).then(() => 'done');
      expect(await cluster.client().transaction(slowWork, { timeout: 3_000_000_000 })).to.equal('done');
    });

    slow.it('a transaction that always conflicts ends at its timeout, or when it is aborted', async () => {
      const client = cluster.client();
      const work = async (tx: {
        get(key: string): Promise<string | null>;
        set(key: string, value: string): void;
      }) => {
        await tx.get('/busy/a');
        await client.set('/busy/a', 'again');
        tx.set('/busy/b', '1');
      };
      const timeout = 400;
      // The error is a TIMEOUT if the deadline passes before the first conflict, or during a commit.
      await eventually('the deadline passes between two commits', async () => {
        const error = await failureOf<ClientError>(client.transaction(work, { timeout }));
        if (error.code === 'TIMEOUT') return false;
        expect(error).to.include({ code: 'CONFLICT', definite: true, retry: true });
        return true;
      });
      const abort = new AbortController();
      const running = failureOf<ClientError>(client.transaction(work, { signal: abort.signal }));
      abort.abort();
      expect(await running).to.include({ name: 'AbortError' });
    });

    it('a transaction that times out after a conflict fails with CONFLICT', async () => {
      let reads = 0;
      const server = await startScriptedServer(({ op, id }, socket) => {
        reads += Number(op === 'get');
        if (op === 'txn') reply(socket, id, { ok: true, rev: 2, succeeded: false, results: [] });
        else if (reads === 1) reply(socket, id, { ok: true, rev: 1, key: '/a', value: '1', mod: 1 });
      });
      const client = connect(server.address, { session: false });
      const work = async (tx: Transaction) => tx.set('/a', `${await tx.get('/a')}1`);
      const timeout = 400;
      const timeoutError = await failureOf<ClientError>(client.transaction(work, { timeout }));
      await client.close();
      await server.close();
      expect(timeoutError).to.include({ code: 'CONFLICT', definite: true, retry: true });
      // The last read may be sent again over another connection, since it gets no answer.
      expect(reads).to.be.at.least(2);
    });

    it('a transaction is retried after a read conflict, but not when a comparison, range or lease condition fails', async () => {
      const client = cluster.client().namespace('/compared/');
      await client.set('a', '1');
      let runs = 0;
      const conflictsOnce = async (tx: Transaction) => {
        await tx.get('b');
        runs += 1;
        if (runs === 1) await client.set('b', 'concurrent');
        tx.set('b', 'mine');
      };
      await client.transaction(conflictsOnce, { if: { key: 'a', is: '>', version: 0 } });
      expect(runs).to.equal(2);
      for (const condition of [
        { key: 'a', is: '!=', value: '1' },
        { key: 'a', to: 'c', value: '1' },
        { key: 'a', lease: 7 },
      ] as const) {
        const error = await failureOf<ClientError>(
          client.transaction(tx => tx.set('c', ''), { if: condition }),
        );
        expect(error.message).to.include('condition failed: a');
      }
    });

    it('a transaction whose explicit condition fails is rejected without a retry', async () => {
      const client = cluster.client();
      await client.set('/guard/a', '1');
      let runs = 0;
      const work = (tx: { set(key: string, value: string): void }) => {
        runs += 1;
        tx.set('/guard/b', '1');
      };
      await client.transaction(work, { if: { key: '/guard/a', value: '1' } });
      const rejected = await failureOf<ClientError>(
        client.transaction(work, {
          if: [
            { key: '/guard/a', exists: true },
            { key: '/guard/a', value: '2' },
          ],
        }),
      );
      expect(rejected).to.include({ code: 'CONFLICT', definite: true, retry: false });
      expect(rejected.failure.key).to.equal('/guard/a');
      expect(runs).to.equal(2);
    });

    it('a transaction with more than 128 writes is rejected with an error that names the limit', async () => {
      const client = cluster.client();
      const error = await failureOf<ClientError>(
        client.transaction(tx => {
          for (let n = 0; n < 129; n += 1) tx.set(`/many/${n}`, '');
        }),
      );
      expect(error).to.include({ code: 'BAD_REQUEST' });
      expect(error.message).to.include('128 changes');
    });
  }),
);
