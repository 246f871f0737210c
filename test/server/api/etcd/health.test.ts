import { once } from 'node:events';
import { credentials, loadPackageDefinition } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { expect } from 'chai';
import { protoPath } from 'grpc-health-check';
import { eventually } from '../../../shared/cluster.ts';
import { slow } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { sendHttp } from '../http/http-client.ts';
import type { Any } from './etcd-client.ts';
import { channelOptions } from './simulated-channel.ts';

// The client uses gRPC's own schema, so that these tests also check the copy in proto/etcd.
const { Health } = (loadPackageDefinition(loadSync(protoPath, { enums: String })) as Any).grpc.health.v1;

describe(
  'health checks on the etcd port',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    let health: Any;

    beforeEach(async () => {
      await cluster.start('n1', { etcd: { host: '127.0.0.1', port: 0 } });
      health = new Health(cluster.etcdAddress('n1'), credentials.createInsecure(), channelOptions());
    });

    async function get(path: string): Promise<string> {
      const { status, text } = await sendHttp(cluster.etcdAddress('n1'), path);
      return `${status} ${text}`;
    }

    /** Resolves with the serving status, or with the status code of a failed call. */
    const check = (service: string): Promise<string | number> =>
      new Promise(resolve =>
        health.Check({ service }, (error: Any, reply: Any) => resolve(error?.code ?? reply.status)),
      );

    async function firstWatchedStatus(service: string): Promise<string> {
      const stream = health.Watch({ service });
      const [{ status }] = await once(stream, 'data');
      stream.on('error', () => {}).cancel();
      return status;
    }

    it('a node without a leader is live, but not ready', async () => {
      expect(await get('/livez')).to.equal('200 ok\n');
      expect(await check('')).to.equal('SERVING');
      expect(await get('/readyz')).to.equal('503 this node knows no leader\n');
    });

    slow.it('health checks need no login', async () => {
      await cluster.initialise('n1');
      const user = { op: 'set-user', user: 'root', hash: cheapHash('secret'), all: true };
      expect(await cluster.request('n1', user)).to.include({ ok: true });
      expect(await cluster.request('n1', { op: 'access', on: true })).to.include({ ok: true });
      await eventually('the node is ready', async () => (await get('/readyz?verbose')) === '200 ok\n');
      expect(await get('/livez')).to.equal('200 ok\n');
      expect(await check('')).to.equal('SERVING');
      expect(await firstWatchedStatus('')).to.equal('SERVING');
    });

    it('the gRPC health service knows only the empty service name', async () => {
      expect(await check('etcdserverpb.KV')).to.equal(5);
      expect(await firstWatchedStatus('etcdserverpb.KV')).to.equal('SERVICE_UNKNOWN');
    });
  }),
);
