import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { outcomeOf } from '../outcome.ts';

const TTL = { ttl: 30 };
const RENEWAL_MS = 10_000;

describe(
  'a holder whose own watch is refused',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let root: Client;
    const application = () => cluster.client(['n1'], { user: 'app', password: 'app' });
    const setRole = (fields: object) => root.request('set-role', { role: 'app', ...fields });
    const startWatch = (client: Client) => outcomeOf(client.watch('/app/').next());
    const socketsOf = (client: Client) => simulation().network.socketsOf(cluster.hostOf(client).name);

    beforeEach(async () => {
      for (const request of [
        { op: 'set-role', role: 'app', read: [''], write: [''] },
        { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true },
        { op: 'set-user', user: 'app', hash: cheapHash('app'), roles: ['app'] },
        { op: 'access', on: true },
      ])
        await cluster.request('n1', request);
      root = cluster.client(['n1'], { user: 'root', password: 'root' });
    });

    async function leadThroughDenial() {
      const leadership = await application().elect('job', 'a', TTL);
      await advance(100);
      await setRole({ read: ['/other/'], write: ['/other/'] });
      await advance(1_000);
      await setRole({ read: [''], write: [''] });
      return leadership;
    }

    async function lockWithoutQuota() {
      await setRole({ limits: { watches: 1 } });
      startWatch(application());
      await advance(100);
      return application().lock('job', TTL);
    }

    async function loseQuotaWhileReconnecting() {
      const client = application();
      const lock = await client.lock('job', TTL);
      startWatch(application());
      await advance(100);
      await setRole({ limits: { watches: 1 } });
      for (const socket of socketsOf(client)) socket.reset();
      return lock;
    }

    for (const [cause, hold] of [
      ['a passing denial', leadThroughDenial],
      ['a full quota', lockWithoutQuota],
      ['a quota that is full when it reconnects', loseQuotaWhileReconnecting],
    ] as const)
      slow.it(`outlasts ${cause}, and notices within one renewal that its key is removed`, async () => {
        const held = await hold();
        await advance(2.5 * RENEWAL_MS);
        expect(held.isHeld, 'is held before the removal').to.equal(true);
        await root.remove(held.key);
        await advance(RENEWAL_MS);
        expect(held.lost.reason?.message).to.include('was removed');
      });

    slow.it('notices that its key is detached from its lease', async () => {
      const leadership = await leadThroughDenial();
      await root.set(leadership.key, 'by hand');
      await advance(RENEWAL_MS + 100);
      expect(leadership.isHeld).to.equal(false);
    });

    slow.it('leaves a watch that becomes free to its application', async () => {
      await lockWithoutQuota();
      await advance(100);
      await setRole({ limits: { watches: 2 } });
      await advance(2 * RENEWAL_MS);
      const watch = startWatch(application());
      await advance(100);
      await root.set('/app/a', '1');
      await advance(100);
      expect(watch.state).to.equal('resolved');
    });
  }),
);
