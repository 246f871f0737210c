import { expect } from 'chai';
import { setRoomMaker } from '../../../../src/document/heap-room.ts';
import { startNode } from '../../../shared/nodes.ts';
import { ANY_PORT } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';

describe('etcd calls with 6 MB of heap free', () => {
  afterEach(() => setRoomMaker(() => true));

  it('a call is rejected before its bytes become text, unless that text fits', async () => {
    const node = await startNode(0, { etcd: ANY_PORT });
    const client = new EtcdClient(node.etcdAddress ?? '');
    const put = (size: number) => client.outcome('Put', { key: 'k', value: Buffer.alloc(size, 'v') });
    try {
      await put(1);
      setRoomMaker(bytes => 2 * bytes <= 6_000_000);
      expect(await put(900_000)).to.include({ code: 8, error: 'etcdserver: too many requests' });
      expect(await put(400_000)).to.include({ revision: 2 });
    } finally {
      client.close();
      await node.close();
    }
  });
});
