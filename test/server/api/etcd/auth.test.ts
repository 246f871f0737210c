import { expect } from 'chai';
import type { Etcd3 } from 'etcd3';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { connectAsRoot, WITH_ETCD } from './etcd-cluster.ts';
import { simulatedEtcd3 } from './etcd3-client.ts';

/** The message of the error that a call ends with. */
async function errorMessageOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'no error',
    ({ message }: Error) => message,
  );
}

describe(
  'etcd Auth: users and roles',
  simulated(() => {
    const cluster = TestCluster.forSuite(WITH_ETCD);
    let client: Etcd3;

    before(async () => {
      client = etcdClient('n1');
    });

    const etcdClient = (id: string, token?: string) => simulatedEtcd3(cluster.etcdAddress(id), token);
    const logInAt = async (id: string, name: string, password: string) =>
      etcdClient(id, (await client.auth.authenticate({ name, password })).token);

    const listRoles = async () => (await cluster.request('n1', { op: 'roles' })).roles;
    const grant = (role: string, key: string, end: string, permType: 'Read' | 'Write' | 'Readwrite') =>
      client.auth.roleGrantPermission({
        name: role,
        perm: { permType, key: Buffer.from(key), range_end: Buffer.from(end) },
      });

    slow.it('etcd prefix permissions map to role permissions, and are read back as granted', async () => {
      const role = await client.role('web').create();
      await role.grant({ permission: 'Read', range: client.range({ prefix: '/app/' }) });
      await role.grant({ permission: 'Readwrite', range: client.range({ prefix: '/app/web/' }) });
      expect(await listRoles()).to.deep.equal([
        { role: 'web', read: ['/app/'], write: ['/app/web/'], cluster: false, all: false },
      ]);
      const permissions = await role.permissions();
      expect(permissions.map(({ permission }) => permission)).to.deep.equal(['Read', 'Readwrite']);
      expect(permissions[0]?.range).to.deep.equal(client.range({ prefix: '/app/' }));
      for (const permission of permissions) await role.revoke(permission);
      expect(await role.permissions()).to.deep.equal([]);
      await role.delete();
    });

    long.it('concurrent grants to one role are all kept, whichever nodes receive them', async () => {
      const role = await client.role('many').create();
      const prefixes = ['/a/', '/b/', '/c/', '/d/', '/e/', '/f/'];
      const ranges = prefixes.map(prefix => client.range({ prefix }));
      const roles = ['n1', 'n2', 'n3'].map(id => etcdClient(id).role('many'));
      await Promise.all(ranges.map((range, index) => roles[index % 3]?.grant({ permission: 'Read', range })));
      expect((await role.permissions()).map(({ range }) => range)).to.have.deep.members(ranges);
      await role.delete();
    });

    slow.it('an etcd permission that raftline roles cannot express is rejected without effect', async () => {
      const role = await client.role('exact').create();
      expect(await errorMessageOf(grant('exact', '/app/db', '', 'Read'))).to.include('single key');
      expect(await errorMessageOf(grant('exact', '/a', '/c', 'Read'))).to.include('not a prefix');
      expect(await errorMessageOf(grant('exact', '/a', '/b', 'Write'))).to.include('grant readwrite');
      expect(await role.permissions()).to.deep.equal([]);
      await role.delete();
    });

    long.it('user and role requests fail with etcd’s errors', async () => {
      const user = await client.user('ann').create('a password');
      const errors: Readonly<Record<string, () => Promise<unknown>>> = {
        'user name already exists': () => client.user('ann').create('other'),
        'user name not found': () => client.user('bob').delete(),
        'role name not found': () => user.addRole('web'),
        'role is not granted to the user': () => user.removeRole('web'),
        'user name is empty': () => client.user('').create('a password'),
        'role name is empty': () => client.role('').create(),
        'authentication is not enabled': () => client.auth.authenticate({ name: 'ann', password: 'x' }),
        'root user does not exist': () => client.auth.authEnable(),
      };
      for (const [text, call] of Object.entries(errors))
        expect(await errorMessageOf(call())).to.include(`etcdserver: ${text}`);
      await user.delete();
    });

    describe('while access control is on', () => {
      let root: Etcd3;

      before(async () => {
        const passwords = { root: 'secret', ann: 'first', bob: 'first' };
        for (const [user, password] of Object.entries(passwords))
          await cluster.request('n1', { op: 'set-user', user, hash: cheapHash(password) });
        await client.user('root').addRole('root');
        await client.auth.authEnable();
        connectAsRoot(cluster);
        root = await logInAt('n1', 'root', 'secret');
      });

      after(async () => {
        await root.auth.authDisable();
        for (const name of ['root', 'ann', 'bob']) await client.user(name).delete();
      });

      /** Looks up the user `name` at a node, authenticated by a token. */
      const request = (id: string, token?: string, name = 'bob') =>
        new EtcdClient(cluster.etcdAddress(id), token).call('UserGet', { name }).then(
          () => 'answered',
          ({ code, details }) => `${code} ${details}`,
        );
      const callOnAllNodes = (token?: string, name?: string) =>
        Promise.all(['n1', 'n2', 'n3'].map(id => request(id, token, name)));
      const onAllNodes = (reply: string) => [reply, reply, reply];

      long.it('every node accepts a token until the user’s password changes', async () => {
        const { token } = await client.auth.authenticate({ name: 'bob', password: 'first' });
        expect(await callOnAllNodes(token)).to.deep.equal(onAllNodes('answered'));
        await root.auth.userChangePassword({ name: 'bob', password: 'second' });
        await eventually(
          'every node has applied the new password',
          async () => !(await callOnAllNodes(token)).includes('answered'),
        );
        expect(await callOnAllNodes(token)).to.deep.equal(onAllNodes('16 etcdserver: invalid auth token'));
        const secondLogin = await client.auth.authenticate({ name: 'bob', password: 'second' });
        expect(await callOnAllNodes(secondLogin.token)).to.deep.equal(onAllNodes('answered'));
      });

      long.it(
        'a call with a missing or invalid token, or without permission, gets etcd’s error',
        async () => {
          const { token } = await client.auth.authenticate({ name: 'root', password: 'secret' });
          expect(await callOnAllNodes()).to.deep.equal(onAllNodes('3 etcdserver: user name is empty'));
          expect(await callOnAllNodes('lol')).to.deep.equal(onAllNodes('16 etcdserver: invalid auth token'));
          expect(await callOnAllNodes(`${token}x`)).to.deep.equal(
            onAllNodes('16 etcdserver: invalid auth token'),
          );
          const ann = await logInAt('n2', 'ann', 'first');
          expect(await errorMessageOf(ann.getUsers())).to.include('etcdserver: permission denied');
          expect(await errorMessageOf(root.user('root').delete())).to.include(
            'etcdserver: invalid auth management',
          );
        },
      );

      long.it(
        'a non-root user can view their own user record and roles, but not those of others',
        async () => {
          for (const role of ['own', 'other']) await root.role(role).create();
          await root.user('ann').addRole('own');
          const ann = await logInAt('n3', 'ann', 'first');
          // A node reports a user's own roles from its local state, which may lag.
          await eventually(
            'n3 has applied the grant',
            async () => (await ann.user('ann').roles()).length > 0,
          );
          expect((await ann.user('ann').roles()).map(({ name }) => name)).to.deep.equal(['own']);
          expect(await ann.role('own').permissions()).to.deep.equal([]);
          const denied = 'etcdserver: permission denied';
          expect(await errorMessageOf(ann.role('other').permissions())).to.include(denied);
          expect(await errorMessageOf(ann.user('root').roles())).to.include(denied);
        },
      );

      it('a wrong password and an unknown user get the same error', async () => {
        for (const name of ['ann', 'nobody']) {
          const message = await errorMessageOf(client.auth.authenticate({ name, password: 'wrong' }));
          expect(message).to.include('authentication failed, invalid user ID or password');
        }
      });
    });
  }),
);
