import { expect } from 'chai';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'txn',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    it('does not quote the transaction in an error, since a value may be secret', async () => {
      const txn = '{"then":[{"op":"set","key":"/password","value":"hunter2","lease":5}]}';
      const { err } = await cluster.run('txn', txn);
      expect(err).to.match(/^raftline: txn at \S+: lease 5 not found/);
      expect(err).not.to.include('hunter2');
    });
  }),
);
