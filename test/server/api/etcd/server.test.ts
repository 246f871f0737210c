import { once } from 'node:events';
import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { advance, now, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { connectHttp2, dial, holdClockForHttp2 } from '../http/http-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';

long.describe(
  'the connections of the etcd port',
  simulated(() => {
    const cluster = TestCluster.forEachTest(ONE_NODE);

    it('a gRPC call that sends no request times out after 30 to 40 s', async () => {
      const startedAt = now();
      const stream = connectHttp2(cluster.etcdAddress('n1')).request({
        ':method': 'POST',
        ':path': '/etcdserverpb.KV/Range',
      });
      holdClockForHttp2();
      const [headers] = await once(stream, 'response');
      expect(headers['grpc-status']).to.equal('4');
      expect(now() - startedAt).to.be.within(30_000, 41_000);
      stream.session?.destroy();
    });

    it('a shutdown tells HTTP/2 clients to go away, and closes the port', async () => {
      const address = cluster.etcdAddress('n1');
      const session = connectHttp2(address);
      let wasTold = false;
      session.on('goaway', () => {
        wasTold = true;
      });
      await advance(10);
      await cluster.stop('n1');
      await advance(10);
      expect(wasTold).to.equal(true);
      const [error] = await once(dial(address), 'error');
      expect(error.code).to.equal('ECONNREFUSED');
    });
  }),
);
