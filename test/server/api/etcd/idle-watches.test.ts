import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { type Any, EtcdClient } from './etcd-client.ts';
import { WITH_ETCD } from './etcd-cluster.ts';
import { prefixRange, WatchStream } from './watch-stream.ts';

const RETAINED_REVISIONS = 10;

describe(
  'an idle etcd watch whose revision is compacted',
  simulated(() => {
    const cluster = TestCluster.forEachTest({
      ...WITH_ETCD,
      history: { revisions: RETAINED_REVISIONS, characters: 1_000_000 },
      limits: { tail: 0, catchUp: 0 },
    });

    const write = async (request: object) => Number((await cluster.request('n1', request)).rev);
    const set = (key: string, value = '') => write({ op: 'set', key, value });
    async function writeNeighbours(): Promise<void> {
      for (let count = 0; count < 2 * RETAINED_REVISIONS; count += 1) {
        await set(`/app-locks/${count}`);
        await write({ op: 'remove', key: `/app-locks/${count}` });
      }
    }
    async function watch(startRevision: number, range = prefixRange('/app/')): Promise<WatchStream> {
      const stream = new WatchStream(cluster.etcdAddress('n2'));
      stream.create({ ...range, startRevision, prevKv: true });
      expect(await stream.next()).to.include({ created: true });
      return stream;
    }
    async function nextEvents(stream: WatchStream): Promise<string[]> {
      const { events } = await stream.next();
      return events.map(({ kv, prevKv }: Any) => `${kv.key}: ${prevKv?.value} -> ${kv.value}`);
    }

    beforeEach(() => cluster.elect('n1'));

    slow.it('it goes on after a crash, from its own write, with the events that it has missed', async () => {
      await set('/app/db', 'old');
      const rev = await set('/app/db', 'a');
      await writeNeighbours();
      await cluster.request('n2', { op: 'snapshot' });
      cluster.node('n2').kill();
      await write({ op: 'remove', key: '/app/db' });
      await set('/app/db', 'b');
      await cluster.node('n2').start();
      await cluster.waitForEqualState('n1', 'n2');
      for (const range of [prefixRange('/app/'), { key: Buffer.from('/app/db') }]) {
        const stream = await watch(rev, range);
        expect(await nextEvents(stream)).to.deep.equal(['/app/db: undefined -> a']);
        expect(await nextEvents(stream)).to.deep.equal([
          '/app/db: a -> undefined',
          '/app/db: undefined -> b',
        ]);
      }
    });

    slow.it(
      'its stream ends when its node gets a snapshot, and it resumes without any progress',
      async () => {
        const from = (await set('/app/db', 'a')) + 1;
        const overtaken = await watch(from);
        cluster.partition([['n2']]);
        await advance(15_000); // otherwise the old connection would deliver the entries
        await writeNeighbours();
        for (const id of ['n1', 'n3']) await cluster.request(id, { op: 'snapshot' });
        cluster.heal();
        expect(await overtaken.ending()).to.include({ code: 14 });
        const resumed = await watch(from);
        await set('/app/db', 'b');
        expect(await nextEvents(resumed)).to.deep.equal(['/app/db: a -> b']);
      },
    );

    slow.it('it is cancelled after a Compact, and a Range at its revision fails even before', async () => {
      const rev = await set('/app/db');
      await writeNeighbours();
      const client = new EtcdClient(cluster.etcdAddress('n2'));
      const revision = await set('/other');
      await cluster.waitForEqualState('n1', 'n2');
      const error = await client.call('Range', { key: '/app/db', revision: rev }).catch(error => error);
      expect(error.details).to.include('compacted');
      await client.call('Compact', { revision });
      await cluster.waitForEqualState('n1', 'n2');
      expect(await (await watch(rev + 1)).next()).to.include({ canceled: true, compactRevision: revision });
    });
  }),
);
