import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { eventually } from '../../../shared/cluster.ts';
import { slow } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { addUsers, asRoot, base64, JsonGateway, ONE_NODE, PASSWORD } from './etcd-cluster.ts';

describe(
  'logins of etcd clients',
  simulated(() => {
    const cluster = TestCluster.forEachTest(ONE_NODE);
    const gateway = new JsonGateway(cluster);

    beforeEach(async () => {
      await addUsers(cluster);
    });

    const watchRequest = { create_request: { key: base64('/ann/db') } };

    slow.it('Authenticate ignores a stale token that is attached to the call', async () => {
      await asRoot(cluster, { op: 'access', on: true });
      const staleToken = await gateway.logIn('ann');
      await asRoot(cluster, { op: 'set-user', user: 'ann', hash: cheapHash('new') });
      const { token } = await gateway.call('auth/authenticate', { name: 'ann', password: 'new' }, staleToken);
      const read = { key: base64('/ann/db') };
      expect(await gateway.call('kv/range', read, token)).to.have.property('header');
      expect((await gateway.call('kv/range', read, staleToken)).message).to.include('invalid auth token');
      const rejection = await gateway.call('auth/authenticate', { name: 'ann', password: PASSWORD }, token);
      expect(rejection.message).to.include('invalid user ID or password');
    });

    slow.it(
      'a watch that loses its login ends with UNAVAILABLE, so that the client logs in and resumes it',
      async () => {
        const expectEndAfter = async (change: object, token?: string) => {
          const watch = gateway.stream('watch', [watchRequest], token);
          expect((await watch.next()).value?.result).to.include({ created: true });
          await asRoot(cluster, change);
          await asRoot(cluster, { op: 'set', key: '/ann/db', value: 'not for this watch' });
          expect((await watch.next()).value?.error).to.include({ code: GRPC_STATUS.UNAVAILABLE });
          expect((await watch.next()).done).to.equal(true);
        };
        await expectEndAfter({ op: 'access', on: true });
        await expectEndAfter(
          { op: 'set-user', user: 'ann', hash: cheapHash('new') },
          await gateway.logIn('ann'),
        );
      },
    );

    slow.it('a lock that was taken before access control was enabled stays with its holder', async () => {
      const { ID } = await gateway.call('lease/grant', { TTL: 600 });
      const { key } = await gateway.call('lock/lock', { name: base64('/ann/job'), lease: ID });
      await asRoot(cluster, { op: 'access', on: true });
      const renewAs = async (user: string) =>
        gateway.call('lease/keepalive', { ID }, await gateway.logIn(user));
      expect(await renewAs('ann')).to.include({ TTL: '600' });
      expect((await renewAs('bob')).error.message).to.equal('etcdserver: permission denied');
      expect(await gateway.call('lock/unlock', { key }, await gateway.logIn('ann'))).to.have.property(
        'header',
      );
    });

    slow.it(
      'a Lock call that loses its login leaves the queue, with an error that makes the client log in',
      async () => {
        const lock = async () => {
          const { ID } = await gateway.call('lease/grant', { TTL: 600 });
          return gateway.call('lock/lock', { name: base64('/ann/job'), lease: ID });
        };
        const queueLength = async () =>
          (await asRoot(cluster, { op: 'list', prefix: '/ann/job/' })).keys.length;
        await lock();
        const waiter = lock();
        await eventually('the second client waits', async () => (await queueLength()) === 2);
        await asRoot(cluster, { op: 'access', on: true });
        expect((await waiter).message).to.equal('etcdserver: user name is empty');
        await eventually('it has left the queue', async () => (await queueLength()) === 1);
      },
    );

    it('without access control, Authenticate fails as in etcd, even with the right password', async () => {
      for (const password of [PASSWORD, 'wrong']) {
        const { message } = await gateway.call('auth/authenticate', { name: 'ann', password });
        expect(message).to.equal('etcdserver: authentication is not enabled');
      }
    });
  }),
);
