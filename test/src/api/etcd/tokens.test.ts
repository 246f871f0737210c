import { once } from 'node:events';
import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { long } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { addUsers, asRoot, base64, JsonGateway, ONE_NODE } from './etcd-cluster.ts';

const TOKEN_TTL_MS = 20_000;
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

    /** Returns a function that sends an optional message, and resolves with the next response or the error. */
    function openStream(method: string, credential = token) {
      const stream = new EtcdClient(cluster.etcdAddress('n1'), credential).stream(method);
      return (message?: Record<string, unknown>) => {
        if (message !== undefined) stream.write(message);
        return once(stream, 'data').then(
          ([response]) => response,
          ({ code, details }) => ({ code, details }),
        );
      };
    }

    it('renewals keep a token valid, and an idle token gets etcd’s error', async () => {
      const ID = Number((await gateway.call('lease/grant', { TTL: 3_600 }, token)).ID);
      const renew = openStream('LeaseKeepAlive');
      for (let count = 0; count < 3; count += 1) {
        await advance(TOKEN_TTL_MS / 2);
        expect(await renew({ ID })).to.include({ TTL: 3_600 });
      }
      expect(await read(token)).to.have.property('header');
      await advance(TOKEN_TTL_MS);
      expect(await renew({ ID })).to.deep.equal({
        code: GRPC_STATUS.UNAUTHENTICATED,
        details: INVALID_TOKEN,
      });
      expect(await read(token)).to.include({ code: GRPC_STATUS.UNAUTHENTICATED, message: INVALID_TOKEN });
      expect(await read(await gateway.logIn('ann'))).to.have.property('header');
    });

    long.it(
      'a watch outlives its token, and a new watch on its stream makes the client reconnect',
      async () => {
        const next = openStream('Watch');
        const create = { createRequest: { key: Buffer.from('/ann/db') } };
        expect(await next(create)).to.include({ created: true });
        await advance(TOKEN_TTL_MS);
        const [response] = await Promise.all([
          next(),
          asRoot(cluster, { op: 'set', key: '/ann/db', value: 'x' }),
        ]);
        expect(response.events).to.have.length(1);
        expect(await next(create)).to.deep.equal({ code: GRPC_STATUS.UNAVAILABLE, details: INVALID_TOKEN });
      },
    );

    it('a token of an earlier version gets the errors on which clients log in again', async () => {
      const legacyToken = `${Number.parseInt(token, 10)}.${'A'.repeat(123)}`;
      expect(await read(legacyToken)).to.include({
        code: GRPC_STATUS.UNAUTHENTICATED,
        message: INVALID_TOKEN,
      });
      const next = openStream('Watch', legacyToken);
      expect(await next()).to.deep.equal({ code: GRPC_STATUS.UNAVAILABLE, details: INVALID_TOKEN });
    });
  }),
);
