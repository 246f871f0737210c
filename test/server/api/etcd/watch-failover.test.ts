import { expect } from 'chai';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { type Any, EtcdClient } from './etcd-client.ts';
import { WITH_ETCD } from './etcd-cluster.ts';
import { prefixRange, WatchStream } from './watch-stream.ts';

const NEEDS_LEADER = { hasleader: 'true' };
const NO_LEADER = { code: 14, details: 'etcdserver: no leader' };

describe(
  'watches of etcd clients when nodes fail',
  simulated(() => {
    const cluster = TestCluster.forEachTest(WITH_ETCD);

    slow.it('a watch continues at another node, and gets each change once', async () => {
      const writer = cluster.client();
      const events: string[] = [];
      let seenRev = 0;
      const watchAt = async (id: string, lastRev: () => Promise<number>) => {
        const stream = new WatchStream(cluster.etcdAddress(id));
        stream.create({ ...prefixRange('/w/'), startRevision: seenRev && seenRev + 1 });
        await stream.next();
        for (const rev = await lastRev(); seenRev < rev;) {
          const message = await stream.next();
          events.push(...message.events.map(({ kv }: Any) => `${kv.modRevision} ${kv.key}`));
          seenRev = message.rev;
        }
        return stream;
      };
      const write = async () => {
        for (let count = 0; count < 4; count += 1) await writer.set(`/w/${count}`, '');
        return (await writer.set('/w/last', '')).mod;
      };
      for (const id of cluster.ids) {
        const stream = await watchAt(id, write);
        cluster.node(id).kill();
        expect(await stream.ending()).to.include({ code: 14 });
        await write();
        await cluster.node(id).start();
        await cluster.waitForEqualState(await cluster.leader(), id);
      }
      await watchAt('n1', write);
      const { changes } = await cluster.request('n1', { op: 'changes', prefix: '/w/' });
      expect(events).to.deep.equal(changes.map(({ rev, key }: Any) => `${rev} ${key}`));
    });

    long.it(
      'without a leader, a require-leader stream is closed, and other streams can still create watches',
      async () => {
        const address = cluster.etcdAddress('n1');
        const [strict, lenient] = [
          new WatchStream(address, undefined, NEEDS_LEADER),
          new WatchStream(address),
        ];
        for (const stream of [strict, lenient]) {
          stream.create({ key: 'a' });
          await stream.next();
        }
        for (const id of ['n2', 'n3']) cluster.node(id).kill();
        expect(await strict.ending()).to.include(NO_LEADER);
        lenient.create({ key: 'a' });
        expect(await lenient.next()).to.deep.equal({ rev: 1, watchId: 1, created: true });

        // Further calls that require a leader are rejected at once, while others wait for an election.
        const rejected: string[] = [];
        const read = async (name: string, headers = {}) => {
          const error = await new EtcdClient(address)
            .call('Range', { key: 'a' }, headers)
            .catch(error => error);
          expect(error).to.include(NO_LEADER);
          rejected.push(name);
        };
        await Promise.all([read('lenient'), read('strict', NEEDS_LEADER)]);
        expect(rejected).to.deep.equal(['strict', 'lenient']);
      },
    );
  }),
);
