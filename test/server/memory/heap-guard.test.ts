import { expect } from 'chai';
import { HeapGuard } from '../../../server/memory/heap-guard.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { slow } from '../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { EtcdClient } from '../api/etcd/etcd-client.ts';
import { ONE_NODE } from '../api/etcd/etcd-cluster.ts';
import { TestHost } from '../net/test-host.ts';

const MB = 1_000_000;
const KINDS = ['lasting', 'brief', 'urgent'] as const;

let checkCount = 0;

/** The room for all work, only for work that need not leave any, and for none. */
const [AMPLE, LITTLE, NONE] = [Number.POSITIVE_INFINITY, MB, -1];

function leaveRoom(roomBytes: number): void {
  checkCount = 0;
  fakeRoom(bytes => {
    checkCount += 1;
    return bytes <= roomBytes;
  });
}

describe(
  'the guard of the heap',
  simulated(() => {
    const createGuard = (isCrowded = true) => new HeapGuard(128 * MB, () => isCrowded);

    afterEach(resetRoom);

    it('lasting work is rejected first, and urgent work never', () => {
      const admitted = [AMPLE, LITTLE, NONE].map(bytes => {
        leaveRoom(bytes);
        return KINDS.filter(kind => createGuard().admit(kind));
      });
      expect(admitted).to.eql([KINDS, ['brief', 'urgent'], ['urgent']]);
    });

    it('a guard for an unlimited heap asks for bounded spare room', () => {
      leaveRoom(100 * MB);
      expect(new HeapGuard(Number.POSITIVE_INFINITY, () => true).admit('lasting')).to.equal(true);
    });

    it('without a crowd, nothing is rejected and the heap is not measured', () => {
      leaveRoom(NONE);
      const guard = createGuard(false);
      expect([guard.admit('lasting'), checkCount]).to.eql([true, 0]);
    });

    it('a shortage is noticed within 32 requests', () => {
      const guard = createGuard();
      leaveRoom(AMPLE);
      guard.admit('lasting');
      leaveRoom(NONE);
      const admitted = Array.from({ length: 100 }, () => guard.admit('lasting')).filter(Boolean);
      expect(admitted).to.have.length(31);
    });

    it('the calls of clients that have yet to log in count as a crowd', () => {
      const host = new TestHost();
      const { flow } = host.connect();
      flow.isAnonymous = true;
      flow.calls.add(MB);
      leaveRoom(NONE);
      expect(host.flowControl.heapGuard.admit('brief')).to.equal(false);
    });

    it('abandoned requests count as a crowd at once, but not for good', () => {
      const { flowControl } = new TestHost();
      flowControl.addAbandoned(MB);
      expect(flowControl.heapGuard.admit('brief')).to.equal(true);
      leaveRoom(NONE);
      flowControl.addAbandoned(MB);
      expect(flowControl.heapGuard.admit('brief')).to.equal(false);
      flowControl.sweep(60_000);
      expect(flowControl.heapGuard.admit('brief')).to.equal(true);
    });

    it('pending lines need room to grow, until their connection closes', () => {
      const host = new TestHost();
      const [{ flow }, other] = [host.connect(), host.connect()];
      other.flow.calls.add(MB);
      flow.setPendingLines(10_000);
      leaveRoom(LITTLE);
      expect(host.flowControl.heapGuard.admit('brief')).to.equal(false);
      flow.close();
      expect(host.flowControl.heapGuard.admit('brief')).to.equal(true);
    });
  }),
);

describe(
  'a crowded node with a short heap',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    const crowd: { close(): unknown }[] = [];
    const connectEtcd = () => {
      const client = new EtcdClient(cluster.etcdAddress('n1'));
      crowd.push(client);
      return client;
    };

    afterEach(async () => {
      resetRoom();
      await Promise.all(crowd.splice(0).map(client => client.close()));
      await advance(1_000);
    });

    slow.it(
      'with hundreds of open streams, it rejects locks and watches before reads, and still renews leases',
      async () => {
        const { lease } = await cluster.request('n1', { op: 'grant', ttl: 60 });
        const client = connectEtcd();
        for (let count = 0; count < 300; count += 1) client.stream('Watch').on('error', () => {});
        await advance(100);
        async function answersWith(roomBytes: number) {
          leaveRoom(roomBytes);
          const codeOf = async (request: object) =>
            (await cluster.request('n1', request)).error?.code ?? 'ok';
          for (let count = 0; count < 32; count += 1) await codeOf({ op: 'ping' });
          const lock = connectEtcd().call('Lock', { name: 'jobs', lease });
          return {
            lock: await lock.then(
              () => 'ok',
              error => error.details,
            ),
            watch: await codeOf({ op: 'watch', key: 'k' }),
            get: await codeOf({ op: 'get', key: 'k' }),
            renew: await codeOf({ op: 'renew', lease }),
          };
        }
        const short = { lock: 'etcdserver: too many requests', watch: 'BUSY', get: 'ok', renew: 'ok' };
        expect(await answersWith(AMPLE)).to.eql({ ...short, lock: 'ok', watch: 'ok' });
        expect(await answersWith(LITTLE)).to.eql(short);
        expect(await answersWith(NONE)).to.eql({ ...short, get: 'BUSY' });
      },
    );

    slow.it('a stream of renewals is slowed down rather than ended', async () => {
      const client = connectEtcd();
      for (let count = 0; count < 300; count += 1) client.stream('Watch').on('error', () => {});
      const stream = client.stream('LeaseKeepAlive');
      let replyCount = 0;
      stream.on('data', () => (replyCount += 1));

      /** The first renewal of a lease is logged, and those that are pending together share an entry. */
      async function renewNewLeases(roomBytes: number) {
        resetRoom();
        const granter = cluster.client();
        const leases = await Promise.all(Array.from({ length: 100 }, () => granter.grant(600)));
        const before = (await cluster.status('n1')).commit;
        replyCount = 0;
        leaveRoom(roomBytes);
        for (const { lease } of leases) stream.write({ ID: lease });
        await advance(2_000);
        resetRoom();
        return { replyCount, entries: (await cluster.status('n1')).commit - before };
      }

      const [ample, none] = [await renewNewLeases(AMPLE), await renewNewLeases(NONE)];
      expect({ ample: ample.replyCount, none: none.replyCount }).to.eql({ ample: 100, none: 100 });
      expect(ample.entries, 'the entries with ample room').to.be.below(10);
      // A shortage is noticed within 32 requests.
      expect(none.entries, 'the entries without room').to.be.at.least(100 - 32);
    });

    slow.it('a waiter can still leave its queue, and a holder release its lock', async () => {
      const client = connectEtcd();
      for (let count = 0; count < 300; count += 1) client.stream('Watch').on('error', () => {});
      const { key } = await client.call('Lock', { name: 'queue' });
      const waiter = client.call('Lock', { name: 'queue' });
      await advance(100);
      leaveRoom(NONE);
      for (let count = 0; count < 32; count += 1) await cluster.request('n1', { op: 'ping' });
      waiter.cancel();
      await waiter.catch(() => {});
      await client.call('Unlock', { key: String(key) });
      await advance(15_000);
      resetRoom();
      expect((await cluster.request('n1', { op: 'list', prefix: 'queue/' })).keys).to.eql([]);
    });

    /** Opens connections with these numbers of idle streams. Each element of the result says whether one is still open. */
    async function openStreams(...counts: number[]): Promise<boolean[]> {
      const areOpen = counts.map(() => true);
      for (const [index, count] of counts.entries()) {
        const client = connectEtcd();
        for (let opened = 0; opened < count; opened += 1)
          client.stream('Watch').on('error', () => {
            areOpen[index] = false;
          });
      }
      await advance(200);
      return areOpen;
    }

    slow.it('as a last resort, it closes the connections with the most calls, but not all', async () => {
      const areOpen = await openStreams(100, 700, 600, 500);
      leaveRoom(LITTLE);
      await advance(200);
      expect(areOpen).to.eql([true, true, true, true]);
      leaveRoom(NONE);
      await advance(200);
      expect(areOpen).to.eql([true, false, false, true]);
    });

    slow.it(
      'a node with a short heap closes its newest idle connections, but none that may be from a peer',
      async () => {
        const { address } = cluster.node('n1');
        const clients: LineClient[] = [];
        while (clients.length < 600) clients.push(await LineClient.connect(address));
        crowd.push(...clients);
        await advance(1_000);
        const newcomer = await LineClient.connect(address);
        crowd.push(newcomer);
        await advance(10);
        leaveRoom(NONE);
        await advance(200);
        expect(await clients.at(-1)?.nextLine()).to.equal(undefined);
        expect((await newcomer.request({ op: 'status' })).connections).to.be.within(480, 490);
      },
    );
  }),
);
