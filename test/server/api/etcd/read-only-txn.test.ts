import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { addUsers, asRoot, base64, JsonGateway, ONE_NODE, WITH_ETCD } from './etcd-cluster.ts';
import type { Any } from './scripted-node.ts';

const get = (key: string) => ({ requestRange: { key } });

describe(
  'an etcd Txn that only reads',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    const gateway = new JsonGateway(cluster);
    let client: EtcdClient;

    before(async () => {
      await addUsers(cluster);
      client = new EtcdClient(cluster.etcdAddress('n1'));
      await client.outcome('Put', { key: 'a', value: '1' });
      await client.outcome('Put', { key: 'a', value: '2' });
    });

    const commitIndex = async (): Promise<number> => (await asRoot(cluster, { op: 'status' })).commit;

    slow.it('it gets the same reply as through the log', async () => {
      const targets = [
        { target: 0, version: 2 },
        { target: 1, createRevision: 0 },
        { target: 2, modRevision: -1 },
        { target: 3, value: '10' },
        { target: 4, lease: 0 },
      ];
      const outcomes = new Set<unknown>();
      for (const key of ['a', 'absent']) {
        for (const [index, target] of targets.entries()) {
          for (const result of [index % 4, (index + 1) % 4]) {
            const compare = [{ key, rangeEnd: index % 2 === 0 ? '' : 'b', result, ...target }];
            const range = { requestRange: { key, rangeEnd: 'b', sortTarget: 3 } };
            const branches = { success: [get('a'), get('absent')], failure: [get(key), range] };
            const send = (failure: object[]) =>
              client.outcome('Txn', { success: [{ requestTxn: { compare, ...branches } }], failure });
            const reply = await send([]);
            // A write, even in a branch that is never taken, sends the transaction through the log.
            expect(reply).to.deep.equal(await send([{ requestPut: { key: 'x' } }]));
            outcomes.add((reply as Any).responses[0].responseTxn.succeeded === true);
          }
        }
      }
      expect([...outcomes]).to.have.members([true, false]);
    });

    it('it needs no log entry', async () => {
      const before = await commitIndex();
      const txn = {
        compare: [{ key: 'a', target: 0, result: 0, version: 2 }],
        failure: [{ requestRange: { key: 'a', rangeEnd: 'b' } }],
      };
      const replies = await Promise.all(Array.from({ length: 20 }, () => client.outcome('Txn', txn)));
      for (const reply of replies) expect(reply).to.include({ succeeded: true });
      expect(await commitIndex()).to.equal(before);
    });

    it('a key that is too long is an invalid request, in a comparison or a nested read', async () => {
      const key = 'k'.repeat(2_000);
      for (const txn of [{ compare: [{ key }] }, { failure: [{ requestTxn: { success: [get(key)] } }] }])
        expect(await client.outcome('Txn', txn)).to.include({
          code: 3,
          error: 'etcdserver: request is too large',
        });
    });

    it('it needs permission for the compared keys and for both branches', async () => {
      await asRoot(cluster, { op: 'access', on: true });
      const token = await gateway.logIn('ann');
      const send = (compared: string, read: string) => {
        const compare = [{ key: base64(compared), target: 'VERSION', version: 0 }];
        return gateway.call(
          'kv/txn',
          { compare, failure: [{ request_range: { key: base64(read) } }] },
          token,
        );
      };
      expect(await send('/ann/a', '/ann/b')).to.include({ succeeded: true });
      expect(await send('/bob/a', '/ann/b')).to.include({ code: 7 });
      expect(await send('/ann/a', '/bob/b')).to.include({ code: 7 });
    });

    it('it counts as one request against the rate limit', async () => {
      await asRoot(cluster, { op: 'access', on: true });
      const token = await gateway.logIn('bob');
      await asRoot(cluster, { op: 'set-role', role: 'bob', limits: { rate: 1 } });
      const compare = [...'abc'].map(name => ({
        key: base64(`/bob/${name}`),
        target: 'VERSION',
        version: 0,
      }));
      expect(await gateway.call('kv/txn', { compare }, token)).to.include({ succeeded: true });
    });
  }),
);

for (const stage of [0, 2])
  describe(
    `an etcd Txn at stage ${stage}, which has no log`,
    simulated(() => {
      const cluster = TestCluster.forEachTest();

      it('it can compare and get keys, but not write them', async () => {
        const nodes = [{ id: 'n1', address: '127.0.0.1:7001' }];
        await cluster.start('n1', { ...WITH_ETCD, stage, nodes });
        const client = new EtcdClient(cluster.etcdAddress('n1'));
        await client.outcome('Put', { key: 'a', value: '1' });
        const compare = [{ key: 'a', version: 1 }];
        expect(await client.outcome('Txn', { compare, success: [get('a')] })).to.nested.include({
          'responses[0].responseRange.kvs[0].value': '1',
        });
        const success = [{ requestPut: { key: 'a' } }];
        expect(await client.outcome('Txn', { compare, success })).to.include({
          code: GRPC_STATUS.UNIMPLEMENTED,
        });
      });
    }),
  );
