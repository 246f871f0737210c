import { expect } from 'chai';
import type { ClientError, Instance } from '../../../client/client.ts';
import { restore } from '../../../server/disk/restore.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

describe(
  'service discovery in the client',
  simulated(() => {
    const cluster = TestCluster.forSuite();
    const warnings = collectProcessWarnings(/the registration of|the service/);
    beforeEach(() => {
      warnings.length = 0;
    });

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

    slow.it('a registration keeps its lease through an outage, and writes nothing', async () => {
      const client = cluster.client();
      const registration = await client.register('back', { id: 'me', address: 'a' }, { ttl: 5 });
      const states: boolean[] = [];
      registration.onChange(() => states.push(registration.isThere));
      const before = await client.get(registration.key);
      for (const node of cluster.nodes) node.kill();
      await advance(20_000);
      expect(states).to.deep.equal([false]);
      for (const node of cluster.nodes) await node.start();
      await advance(12_000);
      expect(states).to.deep.equal([false, true]);
      expect(await client.get(registration.key)).to.include({ rev: before.rev, lease: before.lease });
    });

    slow.it('an instance that was cut off for longer than its TTL registers again', async () => {
      const services = cluster.client().services('cut');
      const client = cluster.client();
      const registration = await client.register('cut', { id: 'me', address: 'a' }, { ttl: 2 });
      cluster.partition([[cluster.hostOf(client).name]]);
      await advance(5_000);
      expect({ isThere: registration.isThere, list: services.list() }).to.deep.equal({
        isThere: false,
        list: [],
      });
      cluster.heal();
      await advance(5_000);
      expect(registration.isThere).to.equal(true);
      expect(services.list()).to.deep.equal([{ id: 'me', address: 'a' }]);
    });

    slow.it('registering a key again replaces the earlier registration for good, without a gap', async () => {
      const client = cluster.client();
      const services = client.services('again');
      await services.ready;
      const seen: unknown[] = [];
      services.onChange(list => seen.push(list[0]?.meta));
      const register = (meta: string, scope = client) =>
        scope.register('again', { id: 'a', address: 'a', meta });
      const first = await register('starting');
      const elsewhere = await register('elsewhere', client.namespace('/other/'));
      const second = await register('ready', client.namespace('/'));
      expect({ isThere: first.isThere, successor: first.successor }).to.deep.equal({
        isThere: false,
        successor: second.instance,
      });
      const [, last] = await Promise.all([register('busy'), register('draining')]);
      await first.withdraw();
      await advance(1_000);
      expect(seen).to.deep.equal(['starting', 'ready', 'busy', 'draining']);
      await last.withdraw();
      await advance(2_000);
      expect({ list: services.list(), elsewhere: elsewhere.isThere }).to.deep.equal({
        list: [],
        elsewhere: true,
      });
    });

    slow.it('a failed call leaves the earlier registration of its key in force', async () => {
      const client = cluster.client();
      const first = await client.register('kept', { id: 'a', address: 'a' });
      const before = await client.get(first.key);
      await failureOf(client.register('kept', { id: 'a', address: 'b' }, { ttl: -1 }));
      await failureOf(client.register('kept', { id: 'a', address: 'b', meta: 1n }));
      await advance(15_000);
      expect(first.isThere).to.equal(true);
      expect(await client.get(first.key)).to.include({ mod: before.mod });
    });

    it('services can be the callback of map or forEach, and be replaced by a test double', async () => {
      const client = cluster.client();
      const double: Pick<typeof client, 'services'> = {
        services: (name, options) => client.services(name, { keepLast: options?.keepLast }),
      };
      const names = ['mapped', 'unused'];
      await client.register('mapped', { id: 'a', address: 'a' });
      new Set(names).forEach(client.services, client);
      const lists = [...names.map(client.services, client), double.services('mapped', { keepLast: true })];
      await Promise.all(lists.map(list => list.ready));
      const counts = lists.map(list => list.list().length);
      expect({ counts, warnings }).to.deep.equal({ counts: [1, 0, 1], warnings: [] });
    });

    slow.it('keepLast lists the instances that left in the last 15 s, until one registers', async () => {
      const client = cluster.client();
      const [kept, plain] = [client.services('last', { keepLast: true }), client.services('last')];
      const lists: string[] = [];
      kept.onChange(list => lists.push(list.map(({ id }) => id).join('')));
      const register = (id: string) => client.register('last', { id, address: id });
      const [a, b, c] = [await register('a'), await register('b'), await register('c')];
      await advance(100);
      lists.length = 0;
      await a.withdraw();
      await advance(2_000);
      await c.withdraw();
      await advance(14_000);
      await b.withdraw();
      await advance(20_000);
      expect({ kept: kept.list(), plain: plain.list() }).to.deep.equal({
        kept: [b.instance, c.instance],
        plain: [],
      });
      await register('d');
      await advance(100);
      kept.close();
      expect(lists).to.deep.equal(['bc', 'b', 'bc', 'd']);
      expect(warnings).to.deep.equal([
        'RaftlineWarning: the service "last" has no instances; its last 2 instances stay listed until one registers',
        'RaftlineWarning: the service "last" has instances again',
      ]);
    });

    it('register() rejects an address that clients cannot read, and writes nothing', async () => {
      const client = cluster.client();
      const register = (id: string, address: unknown) =>
        client.register('typed', { id, address: address as string });
      expect(await failureOf(register('port', 80))).to.include({ code: 'BAD_REQUEST' });
      expect(await failureOf(register('unset', undefined))).to.include({ code: 'BAD_REQUEST' });
      await register('url', new URL('http://a/'));
      expect(await client.range('/services/typed/', { to: '/services/typed0' })).to.include({ count: 1 });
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

describe(
  'a registration',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const warnings = collectProcessWarnings(/the registration of/);

    for (const seconds of [5, 30])
      slow.it(
        `returns after its role was wrong for ${seconds} s, although a first call fails at once`,
        async () => {
          const root = cluster.client(['n1'], { user: 'root', password: 'root' });
          for (const request of [
            { op: 'set-role', role: 'web', write: ['/services/'] },
            { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true },
            { op: 'set-user', user: 'web', hash: cheapHash('web'), roles: ['web'] },
            { op: 'access', on: true },
          ])
            await cluster.request('n1', request);
          const client = cluster.client(['n1'], { user: 'web', password: 'web' });
          const registration = await client.register('web', { id: 'a', address: 'a' });
          warnings.length = 0;
          await root.request('set-role', { role: 'web', write: ['/other/'] });
          expect(await failureOf(client.register('web', { id: 'b', address: 'b' }))).to.include({
            code: 'DENIED',
          });
          await advance(seconds * 1_000);
          expect(registration.failure).to.include({ code: 'DENIED' });
          await root.request('set-role', { role: 'web', write: ['/services/'] });
          await advance(4_000);
          expect(registration).to.include({ isThere: true, failure: undefined });
          expect(await root.get(registration.key)).to.include({ value: '{"address":"a"}' });
          expect(warnings, 'one warning at the start, and one at the end').to.have.length(2);
        },
      );

    slow.it('takes its key back from a restored backup at once, and other restored keys expire', async () => {
      const [dead, client] = [cluster.client(), cluster.client()];
      for (const id of ['a', 'b']) await dead.register('web', { id, address: 'old' });
      const backup = cluster.path('backup.ndjson');
      expect(await cluster.run('backup', backup)).to.include({ status: 0 });
      cluster.hostOf(dead).kill();
      await client.register('web', { id: 'a', address: 'new' });
      const services = client.services('web');
      await cluster.stop('n1');
      const node = cluster.node('n1');
      node.wipe();
      await restore({ backup, data: node.directory, id: 'n1', nodes: [{ id: 'n1', address: node.address }] });
      await node.start();
      await advance(3_000);
      expect(services.rev).to.be.above(NEW_CLUSTER_OFFSET);
      expect(services.list().map(({ address }) => address)).to.deep.equal(['new', 'old']);
      await advance(10_000);
      expect(services.list()).to.deep.equal([{ id: 'a', address: 'new' }]);
    });
  }),
);
