import { expect } from 'chai';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';

const COMPACTED = { code: 11, error: 'etcdserver: mvcc: required revision has been compacted' };
const FUTURE = { code: 11, error: 'etcdserver: mvcc: required revision is a future revision' };

const put = (key: string, value = 'new') => ({ requestPut: { key, value } });
const rangeAt = (revision: number) => ({ requestRange: { key: 'k', revision } });
const ifVersionOfK = (result: number) => [{ key: 'k', target: 0, result, version: 0 }];
const [FALSE, TRUE] = [ifVersionOfK(0), ifVersionOfK(1)];

describe(
  'a Range at a past revision in an etcd Txn',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    let client: EtcdClient;
    let [compacted, past] = [0, 0];
    const revisionOf = async (reply: Promise<object>) => ((await reply) as { revision: number }).revision;

    before(async () => {
      client = new EtcdClient(cluster.etcdAddress('n1'));
      compacted = await revisionOf(client.outcome('Put', { key: 'k', value: 'compacted' }));
      past = await revisionOf(client.outcome('Put', { key: 'k', value: 'past' }));
      await client.outcome('Put', { key: 'k', value: 'present' });
      await client.outcome('Compact', { revision: past });
    });

    it('it reads that revision, even after a write of the same transaction', async () => {
      const reply = await client.outcome('Txn', {
        compare: TRUE,
        success: [put('k'), rangeAt(past), rangeAt(0)],
      });
      expect(reply).to.nested.include({
        'responses[1].responseRange.kvs[0].value': 'past',
        'responses[1].responseRange.revision': (reply as { revision: number }).revision,
        'responses[2].responseRange.kvs[0].value': 'new',
      });
    });

    it('an unavailable revision does not matter in a branch that is not taken', async () => {
      const failure = [rangeAt(compacted), rangeAt(1e9)];
      const reply = await client.outcome('Txn', { compare: TRUE, success: [put('other')], failure });
      expect(reply).to.include({ succeeded: true });
    });

    it('an unavailable revision in a branch that is taken fails the transaction, which writes nothing', async () => {
      const before = await revisionOf(client.outcome('Range', { key: 'k' }));
      for (const writes of [[put('unwritten')], []]) {
        for (const [compare, error] of [
          [TRUE, COMPACTED],
          [FALSE, FUTURE],
        ]) {
          const requestTxn = { compare, success: [rangeAt(compacted)], failure: [rangeAt(before + 1)] };
          expect(await client.outcome('Txn', { success: [...writes, { requestTxn }] })).to.deep.equal(error);
        }
      }
      expect(await revisionOf(client.outcome('Range', { key: 'k' }))).to.equal(before);
    });
  }),
);
