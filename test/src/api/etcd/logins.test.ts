import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { eventually } from '../../../shared/cluster.ts';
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

  it('a lock that was taken before access control was enabled stays with its holder', async () => {
    const { ID } = await node.call('lease/grant', { TTL: 600 });
    const { key } = await node.call('lock/lock', { name: base64('/ann/job'), lease: ID });
    await node.asRoot({ op: 'access', on: true });
    const renewAs = async (user: string) => node.call('lease/keepalive', { ID }, await node.logIn(user));
    expect(await renewAs('ann')).to.include({ TTL: '600' });
    expect((await renewAs('bob')).error.message).to.equal('etcdserver: permission denied');
    expect(await node.call('lock/unlock', { key }, await node.logIn('ann'))).to.have.property('header');
  });

  it('a Lock call that loses its login leaves the queue, with an error that makes the client log in', async () => {
    const lock = async () => {
      const { ID } = await node.call('lease/grant', { TTL: 600 });
      return node.call('lock/lock', { name: base64('/ann/job'), lease: ID });
    };
    const queueLength = async () => (await node.asRoot({ op: 'list', prefix: '/ann/job/' })).keys.length;
    await lock();
    const waiter = lock();
    await eventually('the second client waits', async () => (await queueLength()) === 2);
    await node.asRoot({ op: 'access', on: true });
    expect((await waiter).message).to.equal('etcdserver: user name is empty');
    await eventually('it has left the queue', async () => (await queueLength()) === 1);
  });

  it('without access control, Authenticate fails as in etcd, even with the right password', async () => {
    for (const password of [PASSWORD, 'wrong']) {
      const { message } = await node.call('auth/authenticate', { name: 'ann', password });
      expect(message).to.equal('etcdserver: authentication is not enabled');
    }
  });
});
