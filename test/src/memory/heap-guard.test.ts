import type { ServiceError } from '@grpc/grpc-js';
import { expect } from 'chai';
import { setRoomMaker } from '../../../src/document/heap-room.ts';
import { crowdMarginOf } from '../../../src/memory/crowd.ts';
import { HeapGuard } from '../../../src/memory/heap-guard.ts';
import { Ledger } from '../../../src/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../../src/ports/memory.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { EtcdClient } from '../api/etcd/etcd-client.ts';
import { ONE_NODE } from '../api/etcd/etcd-cluster.ts';
import { TestHost } from '../net/test-host.ts';

const MB = 1_000_000;
const KINDS = ['lasting', 'brief', 'urgent'] as const;

let checkCount = 0;

function leaveFree(freeBytes: number): void {
  checkCount = 0;
  setRoomMaker(bytes => {
    checkCount += 1;
    return 2 * bytes <= freeBytes;
  });
}

describe(
  'the guard of the heap',
  simulated(() => {
    const createGuard = (isCrowded = true, marginBytes = 0) =>
      new HeapGuard(
        simulation().main.clock,
        () => isCrowded,
        () => marginBytes,
      );

    afterEach(() => setRoomMaker(() => true));

    it('lasting work is rejected first, and urgent work last', () => {
      const admitted = [9, 7, 5, 3].map(megabytes => {
        leaveFree(megabytes * MB);
        return KINDS.filter(kind => createGuard().admit(kind));
      });
      expect(admitted).to.eql([KINDS, ['brief', 'urgent'], ['urgent'], []]);
    });

    it('without a crowd, nothing is rejected and the heap is not measured', () => {
      leaveFree(0);
      const guard = createGuard(false);
      expect([guard.admit('lasting'), checkCount]).to.eql([true, 0]);
    });

    it('a shortage is noticed within 32 requests, and remembered for half a second', async () => {
      const guard = createGuard();
      leaveFree(9 * MB);
      guard.admit('lasting');
      leaveFree(0);
      const admitted = Array.from({ length: 100 }, () => guard.admit('lasting')).filter(Boolean);
      expect([admitted.length, checkCount]).to.eql([31, 1]);
      leaveFree(9 * MB);
      await advance(500);
      expect(guard.admit('lasting')).to.equal(true);
    });

    it('work also has to leave a margin', () => {
      leaveFree(9 * MB);
      expect(KINDS.filter(kind => createGuard(true, 4 * MB).admit(kind))).to.eql(['urgent']);
      expect(KINDS.filter(kind => createGuard(true, 6 * MB).admit(kind))).to.eql([]);
    });

    it('the calls of clients that have yet to log in count as a crowd', () => {
      const host = new TestHost();
      const { flow } = host.connect();
      flow.isAnonymous = true;
      flow.calls.add(MB);
      leaveFree(0);
      expect(host.flowControl.heapGuard.admit('brief')).to.equal(false);
    });

    it('pending lines need room to grow, even for a renewal, until their connection closes', () => {
      const host = new TestHost();
      const [{ flow }, other] = [host.connect(), host.connect()];
      other.flow.calls.add(MB);
      flow.setPendingLines(10_000);
      leaveFree(9 * MB);
      expect(host.flowControl.heapGuard.admit('urgent')).to.equal(false);
      flow.close();
      expect(host.flowControl.heapGuard.admit('urgent')).to.equal(true);
    });
  }),
);

describe('the margin that a crowd leaves', () => {
  function marginOf(callMegabytes: number, valueMebibytes: number, workBytes = 0): number {
    const ledger = new Ledger(UNLIMITED_HEAP);
    ledger.accounts.calls.set(callMegabytes * MB);
    ledger.maxValueBytes = valueMebibytes * 2 ** 20;
    return crowdMarginOf(ledger, workBytes);
  }

  it('only values above 1 MiB need one', () => {
    expect([0, 1, 4].map(size => marginOf(30, size))).to.eql([0, 0, 9 * 2 ** 20]);
  });

  it('it is no larger than what the clients can give back', () => {
    expect([2, 3, 30].map(calls => marginOf(calls, 0, 40 * MB) / MB)).to.eql([0, 4, 40]);
  });
});

describe(
  'a crowded follower with a short heap',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });

    afterEach(() => setRoomMaker(() => true));

    /** Connects 1,000 idle clients to a follower, and returns how many are left after the action. */
    async function clientsLeftAfter(
      action: (leader: string, follower: string) => Promise<void>,
    ): Promise<number> {
      const [leader = '', follower = ''] = await cluster.idsFromLeader();
      const clients: LineClient[] = [];
      while (clients.length < 1_000) clients.push(await LineClient.connect(cluster.address(follower)));
      await advance(1_000);
      await action(leader, follower);
      await advance(1_000);
      const count = clients.filter(({ socket }) => !socket.destroyed && !socket.readableEnded).length;
      for (const { socket } of clients) socket.destroy();
      return count;
    }

    for (const [text, firstCharacter, closesClients] of [
      ['ASCII', 'x', false],
      ['non-Latin', '€', true],
    ] as const)
      it(`with 8 MB free, 1 MB of ${text} text from the leader closes ${closesClients ? 'some' : 'no'} connections`, async () => {
        const value = firstCharacter.padEnd(999_000, 'x');
        const count = await clientsLeftAfter(async (leader, follower) => {
          leaveFree(8 * MB);
          await cluster.request(leader, { op: 'set', key: 'k', value });
          await advance(100);
          leaveFree(100 * MB);
          expect((await cluster.request(follower, { op: 'get', key: 'k' })).value).to.equal(value);
        });
        // This heap stays short whatever is closed, so only the clients that are charged 2 MB remain.
        expect(count).to.equal(closesClients ? 488 : 1_000);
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
      setRoomMaker(() => true);
      await Promise.all(crowd.splice(0).map(client => client.close()));
      await advance(1_000);
    });

    it('with hundreds of open streams, it rejects locks and watches before reads, and still renews leases', async () => {
      const { lease } = await cluster.request('n1', { op: 'grant', ttl: 60 });
      const client = connectEtcd();
      for (let count = 0; count < 300; count += 1) client.stream('Watch').on('error', () => {});
      await advance(100);
      async function answersWith(freeBytes: number) {
        leaveFree(freeBytes);
        const codeOf = async (request: object) => (await cluster.request('n1', request)).error?.code ?? 'ok';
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
      expect(await answersWith(9 * MB)).to.eql({ ...short, lock: 'ok', watch: 'ok' });
      expect(await answersWith(7 * MB)).to.eql(short);
      expect(await answersWith(5 * MB)).to.eql({ ...short, get: 'BUSY' });
    });

    it('a stream of renewals is slowed down rather than ended', async () => {
      const { lease } = await cluster.request('n1', { op: 'grant', ttl: 60 });
      const client = connectEtcd();
      for (let count = 0; count < 300; count += 1) client.stream('Watch').on('error', () => {});
      const stream = client.stream('LeaseKeepAlive');
      let replyCount = 0;
      stream.on('data', () => (replyCount += 1));
      await advance(100);
      leaveFree(5 * MB);
      for (let count = 0; count < 100; count += 1) stream.write({ ID: lease });
      await advance(200);
      expect(replyCount).to.be.within(1, 99);
      await advance(5_000);
      expect(replyCount).to.equal(100);
    });

    it('with less than 4 MB free, an idle stream that sends a renewal is ended', async () => {
      const client = connectEtcd();
      const streams = Array.from({ length: 300 }, () => client.stream('LeaseKeepAlive').resume());
      const errors = new Set<string>();
      for (const stream of streams) stream.on('error', ({ details }: ServiceError) => errors.add(details));
      await advance(100);
      leaveFree(3.5 * MB);
      for (const stream of streams.slice(0, 40)) stream.write({ ID: 1 });
      await advance(10);
      leaveFree(100 * MB);
      expect([...errors]).to.include('etcdserver: too many requests');
    });

    it('a waiter can still leave its queue, and a holder release its lock', async () => {
      const client = connectEtcd();
      for (let count = 0; count < 300; count += 1) client.stream('Watch').on('error', () => {});
      const { key } = await client.call('Lock', { name: 'queue' });
      const waiter = client.call('Lock', { name: 'queue' });
      await advance(100);
      leaveFree(5 * MB);
      for (let count = 0; count < 32; count += 1) await cluster.request('n1', { op: 'ping' });
      waiter.cancel();
      await waiter.catch(() => {});
      await client.call('Unlock', { key: String(key) });
      await advance(15_000);
      client.close();
      await advance(100);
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

    it('as a last resort, it closes the connections with the most calls, but not all', async () => {
      const areOpen = await openStreams(100, 700, 600, 500);
      leaveFree(5 * MB);
      await advance(200);
      expect(areOpen).to.eql([true, true, true, true]);
      leaveFree(4 * MB);
      await advance(200);
      expect(areOpen).to.eql([true, false, false, true]);
    });

    it('a node with a short heap closes its newest idle connections, but none that may be from a peer', async () => {
      const { address } = cluster.node('n1');
      const clients: LineClient[] = [];
      while (clients.length < 600) clients.push(await LineClient.connect(address));
      crowd.push(...clients);
      await advance(1_000);
      const newcomer = await LineClient.connect(address);
      crowd.push(newcomer);
      await advance(10);
      leaveFree(4 * MB);
      await advance(200);
      expect(await clients.at(-1)?.nextLine()).to.equal(undefined);
      expect((await newcomer.request({ op: 'status' })).connections).to.be.within(480, 490);
    });

    for (const [protocol, text] of [
      ['an invalid line', '{\n'],
      ['part of an HTTP request', 'POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\n'],
    ] as const)
      it(`with less than 3 MB free, one of many connections is closed when it sends ${protocol}`, async () => {
        const address = text === '{\n' ? cluster.node('n1').address : cluster.etcdAddress('n1');
        const clients: LineClient[] = [];
        while (clients.length < 400) clients.push(await LineClient.connect(address));
        crowd.push(...clients);
        await advance(100);
        leaveFree(2 * MB);
        for (const { socket } of clients.slice(0, 100)) socket.write(text);
        await advance(100);
        const areClosed = clients.map(({ isClosed }) => isClosed);
        // The heap is measured for every 32nd input.
        expect(areClosed.filter(Boolean).length).to.be.at.least(100 - 32);
        expect(areClosed.slice(100)).to.eql(Array(300).fill(false));
        leaveFree(100 * MB);
        await advance(500);
      });

    it('a large write needs room for its copies only beside a crowd', async () => {
      async function set(bytes: number) {
        const then = ['a', 'b'].map(key => ({ op: 'set', key, value: 'x'.repeat(bytes / 2) }));
        return (await cluster.request('n1', { op: 'txn', large: true, then })).error?.code ?? 'ok';
      }
      leaveFree(7 * MB);
      expect(await set(3 * MB)).to.equal('ok');
      leaveFree(9 * MB);
      await openStreams(1_000);
      leaveFree(7 * MB);
      expect([await set(3 * MB), await set(1_000)]).to.eql(['BUSY', 'ok']);
    });
  }),
);
