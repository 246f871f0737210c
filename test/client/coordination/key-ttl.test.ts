import { expect } from 'chai';
import type { Client, ClientError } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { collect, failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'keys with a TTL in the client',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;

    beforeEach(async () => {
      const admin = cluster.client();
      await admin.request('set-role', { role: 'web', write: [''], limits: { leases: 2 } });
      await admin.request('set-user', { user: 'root', hash: cheapHash('root'), all: true });
      await admin.request('set-user', { user: 'web', hash: cheapHash('web'), roles: ['web'] });
      await admin.request('access', { on: true });
      client = cluster.client(undefined, { user: 'web', password: 'web' });
    });

    slow.it('rewriting or removing a key with a TTL leaves no lease behind', async () => {
      const admin = cluster.client(undefined, { user: 'root', password: 'root' });
      for (let count = 0; count < 5; count += 1) {
        await client.set('/heartbeat', 'up', { ttl: 600 });
        await client.add('/counter', 1, { ttl: 600 });
        await client.remove('/counter');
      }
      expect(await collect(admin.leases())).to.have.length(1);
      await client.set('/heartbeat', 'permanent');
      expect(await collect(admin.leases())).to.deep.equal([]);
    });

    slow.it(
      'keys with a TTL and once() markers do not count against the lease quota, but granted leases do',
      async () => {
        for (let id = 0; id < 5; id += 1) {
          await client.set(`/many/${id}`, 'up', { ttl: 600 });
          expect(await client.once('job', `2027-${id}`, () => {})).to.equal(true);
        }
        await Promise.all([client.grant(600), client.grant(600)]);
        expect(await failureOf<ClientError>(client.grant(600))).to.include({ code: 'LIMIT_REACHED' });
      },
    );

    it('a transaction accepts more increments of one windowed counter than its operation limit', async () => {
      await client.transaction(tx => {
        for (let count = 0; count < 200; count += 1) tx.add('/limits/bob', 1, { window: 600 });
      });
      expect(await client.get('/limits/bob'))
        .to.include({ value: '200' })
        .and.have.property('lease');
    });

    slow.it(
      'add() with the window option sets an expiry on an existing counter, but the ttl option does not',
      async () => {
        await client.set('/limits/ann', '0');
        await client.add('/limits/ann', 1, { ttl: 1 });
        expect((await client.get('/limits/ann')).lease).to.equal(undefined);
        expect(await client.add('/limits/ann', 1, { window: 1 })).to.include({ value: 2 });
        await eventually(
          'the count restarts',
          async () => (await client.add('/limits/ann', 1, { window: 1 })).value === 1,
        );
      },
    );
  }),
);
