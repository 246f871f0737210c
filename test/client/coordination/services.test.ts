import { expect } from 'chai';
import type { ClientError, Instance } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'service discovery in the client',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    slow.it('services() lists each instance while it is registered', async () => {
      const [firstClient, second, client] = [cluster.client(), cluster.client(), cluster.client()];
      const services = client.services('web');
      await services.ready;
      const lists: (readonly Instance[])[] = [];
      services.onChange(list => lists.push(list));
      expect(services.list()).to.deep.equal([]);
      await second.register('web', { id: 'b', address: '10.0.0.2:80' });
      const first = await firstClient.register('web', {
        id: 'a',
        address: '10.0.0.1:80',
        meta: { zone: 'x' },
      });
      expect(first.isThere).to.equal(true);
      await eventually('both instances are listed', () => services.list().length === 2);
      expect(services.list()).to.deep.equal([
        { id: 'a', address: '10.0.0.1:80', meta: { zone: 'x' } },
        { id: 'b', address: '10.0.0.2:80' },
      ]);
      await first.withdraw();
      expect(first.isThere).to.equal(false);
      await second.close();
      await eventually('both instances are removed', () => services.list().length === 0);
      expect(lists.map(list => list.map(({ id }) => id))).to.deep.equal([['b'], ['a', 'b'], ['b'], []]);
    });

    it('services() skips invalid entries, and register() rejects invalid names', async () => {
      const client = cluster.client();
      const services = client.services('odd');
      await services.ready;
      await client.set('/services/odd/text', 'not JSON');
      await client.set('/services/odd/none', '{"meta":1}');
      await client.set('/services/odd/deeper/x', '{"address":"a"}');
      await client.set('/services/odd/byhand', '{"address":"a"}'); // without a lease it would never expire
      await client.register('odd', { id: 'good', address: 'a' });
      await eventually('the instance is listed', () => services.list().length === 1);
      expect(services.list()).to.deep.equal([{ id: 'good', address: 'a' }]);
      for (const [service, id] of [
        ['', 'a'],
        ['odd', ''],
        ['odd', 'a/b'],
      ] as const) {
        const error = await failureOf<ClientError>(client.register(service, { id, address: 'a' }));
        expect(error).to.include({ code: 'BAD_REQUEST' });
      }
    });

    long.it('an instance of a killed process disappears when its lease expires', async () => {
      const services = cluster.client().services('killed');
      await services.ready;
      const client = cluster.client();
      await client.register('killed', { id: 'me', address: '10.0.0.1:1' }, { ttl: 2 });
      cluster.hostOf(client).kill();
      await advance(1_900);
      expect(services.list()).to.have.length(1);
      await advance(600);
      expect(services.list()).to.deep.equal([]);
    });

    slow.it('an instance is registered again after a long failure of the cluster', async () => {
      const services = cluster.client().services('back');
      await services.ready;
      const registration = await cluster.client().register('back', { id: 'me', address: 'a' }, { ttl: 2 });
      await eventually('the instance is listed', () => services.list().length === 1);
      for (const node of cluster.nodes) node.pause();
      await eventually('the registration is lost', () => !registration.isThere);
      for (const node of cluster.nodes) node.resume();
      await eventually('the instance is registered again', () => registration.isThere);
      const other = cluster.client();
      await eventually(
        'other clients find the instance',
        async () => (await other.get('/services/back/me')).value !== null,
      );
      await eventually('the instance is listed again', () => services.list().length === 1);
    });

    slow.it(
      'registering an existing instance id replaces the earlier registration, which is restored when the newer one ends',
      async () => {
        const [firstClient, secondClient, thirdClient] = [
          cluster.client(),
          cluster.client(),
          cluster.client(),
        ];
        const services = secondClient.services('over');
        await services.ready;
        const first = await firstClient.register('over', { id: 'me', address: 'old' });
        const events: (string | undefined)[] = [];
        first.onChange(() => events.push(first.isThere ? 'there' : first.successor?.address));
        const second = await secondClient.register('over', { id: 'me', address: 'new' });
        await eventually('the first instance is notified', () => events.length === 1);
        expect(first.isThere).to.equal(false);
        await eventually('the new instance is listed', () => services.list()[0]?.address === 'new');
        const third = await thirdClient.register('over', { id: 'me', address: 'newest' });
        await eventually(
          'both instances are notified',
          () => events.length === 2 && second.successor?.address === 'newest',
        );
        await second.withdraw();
        expect((await secondClient.get('/services/over/me')).value).to.equal('{"address":"newest"}');
        await third.withdraw();
        await eventually('the first instance is registered again', () => first.isThere);
        expect(events).to.deep.equal(['new', 'newest', 'there']);
        await eventually('other clients find the instance', () => services.list()[0]?.address === 'old');
        await firstClient.remove('/services/over/me');
        await eventually(
          'the key is written again',
          async () => (await firstClient.get(first.key)).value !== null,
        );
        expect(events).to.have.length(3);
        await first.withdraw();
        await eventually('the instance is removed', () => services.list().length === 0);
      },
    );
  }),
);
