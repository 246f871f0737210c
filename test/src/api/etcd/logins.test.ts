import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { base64, PASSWORD, SecuredNode } from './secured-node.ts';

describe('logins of etcd clients', function () {
  this.timeout(60_000);
  let node: SecuredNode;

  beforeEach(async () => {
    node = await SecuredNode.start();
  });

  afterEach(() => node.etcd.close());

  const watchRequest = { create_request: { key: base64('/ann/db') } };

  it('Authenticate ignores a stale token that is attached to the call', async () => {
    await node.asRoot({ op: 'access', on: true });
    const staleToken = await node.logIn('ann');
    await node.asRoot({ op: 'set-user', user: 'ann', hash: cheapHash('new') });
    const { token } = await node.call('auth/authenticate', { name: 'ann', password: 'new' }, staleToken);
    const read = { key: base64('/ann/db') };
    expect(await node.call('kv/range', read, token)).to.have.property('header');
    expect((await node.call('kv/range', read, staleToken)).message).to.include('invalid auth token');
    const rejection = await node.call('auth/authenticate', { name: 'ann', password: PASSWORD }, token);
    expect(rejection.message).to.include('invalid user ID or password');
  });

  it('a client that logged in before access control was enabled keeps its lease and its watch', async () => {
    const token = await node.logIn('ann');
    const { ID } = await node.call('lease/grant', { TTL: 600 }, token);
    const watch = node.stream('watch', [watchRequest], token);
    expect((await watch.next()).value?.result).to.include({ created: true });
    await node.asRoot({ op: 'access', on: true });
    expect(await node.call('lease/keepalive', { ID }, token)).to.include({ TTL: '600' });
    const put = { key: base64('/ann/db'), value: base64('pg'), lease: ID };
    expect(await node.call('kv/put', put, token)).to.have.property('header');
    expect((await watch.next()).value?.result.events[0].kv).to.include(put);
    await watch.return(undefined);
  });

  it('a watch that loses its login ends with UNAVAILABLE, so that the client logs in and resumes it', async () => {
    const expectEndAfter = async (change: object, token?: string) => {
      const watch = node.stream('watch', [watchRequest], token);
      expect((await watch.next()).value?.result).to.include({ created: true });
      await node.asRoot(change);
      await node.asRoot({ op: 'set', key: '/ann/db', value: 'not for this watch' });
      expect((await watch.next()).value?.error).to.include({ code: GRPC_STATUS.UNAVAILABLE });
      expect((await watch.next()).done).to.equal(true);
    };
    await expectEndAfter({ op: 'access', on: true });
    await expectEndAfter({ op: 'set-user', user: 'ann', hash: cheapHash('new') }, await node.logIn('ann'));
  });

  it('without access control, wrong credentials get etcd’s error, which clients ignore', async () => {
    for (const name of ['ann', 'nobody']) {
      const { message } = await node.call('auth/authenticate', { name, password: 'wrong' });
      expect(message).to.equal('etcdserver: authentication is not enabled');
    }
  });
});
