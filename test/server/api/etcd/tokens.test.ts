import { once } from 'node:events';
import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { slow } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { addUsers, asRoot, base64, JsonGateway, ONE_NODE } from './etcd-cluster.ts';
import { WatchStream } from './watch-stream.ts';

const TOKEN_TTL_MS = 4_000;
const INVALID_TOKEN = 'etcdserver: invalid auth token';

describe(
  'auth tokens on the etcd port',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ ...ONE_NODE, tokenTtlMs: TOKEN_TTL_MS });
    const gateway = new JsonGateway(cluster);
    let token: string;

    beforeEach(async () => {
      await addUsers(cluster);
      await asRoot(cluster, { op: 'access', on: true });
      token = await gateway.logIn('ann');
    });

    const read = (credential: string) => gateway.call('kv/range', { key: base64('/ann/db') }, credential);

    const create = { key: Buffer.from('/ann/db') };

    slow.it('calls keep a token valid, and an idle token gets etcd’s error', async () => {
      for (let count = 0; count < 3; count += 1) {
        await advance(TOKEN_TTL_MS / 2);
        expect(await read(token)).to.have.property('header');
      }
      await advance(TOKEN_TTL_MS + 1);
      expect(await read(token)).to.include({ code: GRPC_STATUS.UNAUTHENTICATED, message: INVALID_TOKEN });
      expect(await read(await gateway.logIn('ann'))).to.have.property('header');
    });

    slow.it('a stream renews a lease however rarely it does so, until the password changes', async () => {
      const ID = Number((await gateway.call('lease/grant', { TTL: 3_600 }, token)).ID);
      const stream = new EtcdClient(cluster.etcdAddress('n1'), token).stream('LeaseKeepAlive');
      const renew = async () => {
        stream.write({ ID });
        const [response] = await once(stream, 'data').catch(error => [error]);
        return response;
      };
      expect(await renew()).to.include({ TTL: 3_600 });
      await advance(2 * TOKEN_TTL_MS);
      expect(await renew()).to.include({ TTL: 3_600 });
      await asRoot(cluster, { op: 'set-user', user: 'ann', hash: cheapHash('new') });
      expect(await renew()).to.include({ code: GRPC_STATUS.UNAUTHENTICATED, details: INVALID_TOKEN });
    });

    slow.it('an open watch keeps its token valid for new watches, and for a reconnect', async () => {
      const stream = new WatchStream(cluster.etcdAddress('n1'), token);
      stream.create(create);
      await stream.next();
      await advance(2 * TOKEN_TTL_MS);
      stream.create(create);
      expect(await stream.next()).to.include({ created: true, watchId: 1 });
      await asRoot(cluster, { op: 'set', key: '/ann/db', value: 'x' });
      for (const _ of [1, 2]) expect((await stream.next()).events).to.have.length(1);
      stream.close();
      expect(await read(token)).to.have.property('header');
    });

    it('a watch with an expired token is rejected, and the client gets a new stream for its other watches', async () => {
      await advance(TOKEN_TTL_MS + 1);
      const stream = new WatchStream(cluster.etcdAddress('n1'), token);
      stream.create(create);
      expect(await stream.next()).to.include({ created: true, canceled: true, cancelReason: INVALID_TOKEN });
      expect(await stream.ending()).to.include({ code: GRPC_STATUS.UNAVAILABLE, details: INVALID_TOKEN });
      const { code, error } = await gateway.call(
        'watch',
        { create_request: { key: base64('/ann/db') } },
        token,
      );
      expect(code ?? error.code ?? error.grpc_code, 'over HTTP').to.equal(GRPC_STATUS.UNAUTHENTICATED);
    });
  }),
);
