import { expect } from 'chai';
import type { Client, ClientError, Condition } from '../../../client/client.ts';
import type { Fields } from '../../../client/connection/call.ts';
import type { UntypedContext } from '../../../client/context/context.ts';
import { Namespace } from '../../../client/context/namespace.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe('a namespace', () => {
  it('a range request is confined to the namespace, and an inverted range stays empty', async () => {
    const requests: Fields[] = [];
    const request = async (_op: string, fields: Fields) => {
      requests.push(fields);
      return { ok: true, rev: 1, removed: 0 };
    };
    const namespace = new Namespace({ request } as unknown as UntypedContext, '/app/');
    for (const [key, to, from, end] of [
      ['a', 'c', '/app/a', '/app/c'],
      ['/a', '/c', '/app/a', '/app/c'],
      ['a', '', '/app/a', '/app0'],
      ['/a', '0', '/app/a', '/app0'],
      ['b', 'a', '/app/b', '/app/b'],
    ] as const) {
      await namespace.request('remove', { key, to });
      expect(requests.pop(), `${key} to ${to}`).to.include({ key: from, to: end });
    }
  });

  it('a read without a key or prefix is confined to the namespace, and a removal gets no default', async () => {
    const requests: Fields[] = [];
    const request = async (_op: string, fields: Fields) => {
      requests.push(fields);
      return { ok: true, rev: 1 };
    };
    const namespace = new Namespace({ request } as unknown as UntypedContext, '/app/');
    for (const op of ['list', 'changes', 'remove']) await namespace.request(op, {});
    await namespace.request('changes', { key: 'a' });
    expect(requests).to.deep.equal([{ prefix: '/app/' }, { prefix: '/app/' }, {}, { key: '/app/a' }]);
  });
});

describe(
  'the guard of a lock',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    const guardedWrites = (client: Client, guard: Condition) => [
      () => client.set('k', '1', { if: guard }),
      () => client.add('k', 1, { if: [guard, { exists: true }] }),
      () => client.remove('k', { if: guard }),
      () => client.transaction(tx => tx.set('k', '2'), { if: guard }),
      () => client.txn({ then: [{ op: 'set', key: 'k', value: '3', if: guard }] }),
    ];

    long.it(
      'a lock guard succeeds in any namespace while the lock is held, and fails after release',
      async () => {
        const root = cluster.client();
        const clients = [
          root,
          root.namespace('/a/'),
          root.namespace('/a/').namespace('b'),
          root.namespace('/c/'),
        ];
        for (const holder of clients) {
          const lock = await holder.lock('job');
          expect((await holder.get(lock.guard.key)).create).to.equal(lock.fence);
          const writes = clients.flatMap(client => guardedWrites(client, lock.guard));
          for (const write of writes) await write();
          await lock.release();
          for (const write of writes)
            expect(await failureOf<ClientError>(write())).to.include({ code: 'CONFLICT' });
        }
      },
    );
  }),
);
