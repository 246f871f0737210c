import { once } from 'node:events';
import { Metadata } from '@grpc/grpc-js';
import { expect } from 'chai';
import { DEFAULT_TOKEN_TTL_MS } from '../../../../src/net/signed-tokens.ts';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { long } from '../../../shared/long.ts';
import { RawClient } from './raw-client.ts';
import { base64, SecuredNode } from './secured-node.ts';

const INVALID_TOKEN = 'etcdserver: invalid auth token';

long.describe('auth tokens on the etcd port', function () {
  this.timeout(60_000);
  const realNow = Date.now;
  const clients: RawClient[] = [];
  let offsetMs: number;
  let node: SecuredNode;
  let token: string;

  beforeEach(async () => {
    offsetMs = 0;
    Date.now = () => realNow() + offsetMs;
    node = await SecuredNode.start();
    await node.asRoot({ op: 'access', on: true });
    token = await node.logIn('ann');
  });

  afterEach(async () => {
    Date.now = realNow;
    for (const client of clients.splice(0)) client.close();
    await node.etcd.close();
  });

  const read = (credential: string) => node.call('kv/range', { key: base64('/ann/db') }, credential);

  /** Returns a function that sends an optional message, and resolves with the next response or the error. */
  function openStream(service: string, method: string, credential = token) {
    const client = new RawClient(node.etcd.address, `etcdserverpb.${service}`);
    clients.push(client);
    const metadata = new Metadata();
    metadata.set('token', credential);
    const stream = client.duplex(method, metadata).on('error', () => {});
    return (message?: Record<string, unknown>) => {
      if (message !== undefined) stream.write(message);
      return once(stream, 'data').then(
        ([response]) => response,
        ({ code, details }) => ({ code, details }),
      );
    };
  }

  it('renewals keep a token valid, and an idle token gets etcd’s error', async () => {
    const { ID } = await node.call('lease/grant', { TTL: 3_600 }, token);
    const renew = openStream('Lease', 'LeaseKeepAlive');
    for (let count = 0; count < 3; count += 1) {
      offsetMs += DEFAULT_TOKEN_TTL_MS / 2;
      expect(await renew({ ID })).to.include({ TTL: 3_600 });
    }
    expect(await read(token)).to.have.property('header');
    offsetMs += DEFAULT_TOKEN_TTL_MS;
    expect(await renew({ ID })).to.deep.equal({ code: GRPC_STATUS.UNAUTHENTICATED, details: INVALID_TOKEN });
    expect(await read(token)).to.include({ code: GRPC_STATUS.UNAUTHENTICATED, message: INVALID_TOKEN });
    expect(await read(await node.logIn('ann'))).to.have.property('header');
  });

  it('a watch outlives its token, and a new watch on its stream makes the client reconnect', async () => {
    const next = openStream('Watch', 'Watch');
    const create = { createRequest: { key: Buffer.from('/ann/db') } };
    expect(await next(create)).to.include({ created: true });
    offsetMs += DEFAULT_TOKEN_TTL_MS;
    const [response] = await Promise.all([next(), node.asRoot({ op: 'set', key: '/ann/db', value: 'x' })]);
    expect(response.events).to.have.length(1);
    expect(await next(create)).to.deep.equal({ code: GRPC_STATUS.UNAVAILABLE, details: INVALID_TOKEN });
  });

  it('a token of an earlier version gets the errors on which clients log in again', async () => {
    const legacyToken = `${Number.parseInt(token, 10)}.${'A'.repeat(123)}`;
    expect(await read(legacyToken)).to.include({ code: GRPC_STATUS.UNAUTHENTICATED, message: INVALID_TOKEN });
    const next = openStream('Watch', 'Watch', legacyToken);
    expect(await next()).to.deep.equal({ code: GRPC_STATUS.UNAVAILABLE, details: INVALID_TOKEN });
  });
});
