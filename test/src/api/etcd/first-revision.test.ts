import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { KeyClient } from './key-client.ts';

const IDS = ['n1', 'n2', 'n3'];

describe('the first revision for etcd clients', () => {
  it('a node that lacks it reports a size above 0, by which etcdctl divides', async () => {
    const cluster = new TestCluster();
    try {
      await cluster.start('n1', { etcd: { host: '127.0.0.1', port: 0 } });
      const url = `http://${cluster.etcdAddress('n1')}/v3/maintenance/status`;
      const status = await (await fetch(url, { method: 'POST', body: '{}' })).json();
      expect(status).to.include({ dbSize: '1', dbSizeInUse: '1' });
    } finally {
      await cluster.close();
    }
  });

  long.it('is created once when all nodes get their first request at the same time', async () => {
    const cluster = new TestCluster();
    const clients: KeyClient[] = [];
    try {
      for (const id of IDS) await cluster.start(id, { etcd: { host: '127.0.0.1', port: 0 } });
      await cluster.initialise(...IDS);
      clients.push(...IDS.map(id => new KeyClient(cluster.etcdAddress(id))));
      const readAtAll = () => Promise.all(clients.map(client => client.call('Range', { key: 'a' })));
      await eventually('all nodes reply', async () =>
        (await readAtAll()).every(reply => 'revision' in reply),
      );
      await cluster.waitForEqualState(...IDS);
      expect((await cluster.request('n1', { op: 'ping' })).rev).to.equal(1);
    } finally {
      for (const client of clients) client.close();
      await cluster.close();
    }
  });
});
