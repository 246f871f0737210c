import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { eventually } from '../../../shared/cluster.ts';
import { startHeldAt } from '../../../shared/features.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { sendHttp } from '../http/http-client.ts';
import { WITH_ETCD } from './etcd-cluster.ts';

describe(
  'the etcd port while the feature level is held',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    async function post(path: string, request = {}): Promise<Record<string, unknown>> {
      return JSON.parse(
        (await sendHttp(cluster.etcdAddress('n1'), `/${path}`, { body: JSON.stringify(request) })).text,
      );
    }

    const deleteRange = () => post('v3/kv/deleterange', { key: btoa('/x/'), range_end: btoa('/x0') });
    const waitUntilHealthy = () =>
      eventually('the node is healthy', async () => (await post('health')).health === 'true');

    it('calls and health checks name a hold that disables etcd calls, until it is released', async () => {
      const admin = await startHeldAt(cluster, '0.2.0', WITH_ETCD);
      for (const { code, message } of [await deleteRange(), await post('v3/maintenance/alarm')]) {
        expect(code).to.equal(GRPC_STATUS.FAILED_PRECONDITION);
        expect(message).to.match(/requires feature level 5.*raftline hold-level off/);
      }
      expect(String((await post('v3/maintenance/status')).errors)).to.include('held at 3');
      await eventually('/health names the hold', async () =>
        String((await post('health')).reason).includes('held at 3'),
      );

      await admin.request('hold-level', { on: false });
      expect(await deleteRange()).to.have.property('header');
      expect(await post('v3/maintenance/alarm')).to.have.property('header');
      await waitUntilHealthy();
    });

    long.it('a hold that disables no etcd call leaves the port healthy', async () => {
      const admin = await startHeldAt(cluster, '0.3.0', WITH_ETCD);
      expect(await admin.status()).to.have.property('hold');
      expect(await deleteRange()).to.have.property('header');
      expect(await post('v3/maintenance/alarm')).to.have.property('header');
      await waitUntilHealthy();
    });
  }),
);
