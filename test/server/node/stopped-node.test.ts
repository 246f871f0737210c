import { join } from 'node:path';
import { PerformanceObserver } from 'node:perf_hooks';
import { expect } from 'chai';
import { findStage } from '../../../lab/cluster/cluster.ts';
import { openLocked } from '../../../server/disk/journal-open.ts';
import { PROCESS_HEAP } from '../../../server/memory/heap.ts';
import { Ledger } from '../../../server/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../../server/ports/memory.ts';
import type { Clock, Timer } from '../../../src/ports/clock.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';

/** A clock that knows which of its timers can still fire. */
function trackTimers(clock: Clock, pending: Set<Timer>): Clock {
  const track = (timer: Timer): Timer => {
    pending.add(timer);
    return {
      stop: () => {
        pending.delete(timer);
        timer.stop();
      },
    };
  };
  return {
    ...clock,
    every: (milliseconds, callback) => track(clock.every(milliseconds, callback)),
    after: (milliseconds, callback) => {
      const timer = track(
        clock.after(milliseconds, () => {
          timer.stop();
          callback();
        }),
      );
      return timer;
    },
  };
}

describe(
  'a stopped node whose process lives on',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    /** Starts n1 of a cluster of two. The function that it returns stops n1, and checks that nothing of it is left. */
    async function startPair(): Promise<() => Promise<void>> {
      const [address = '', other = ''] = await freeAddresses(2);
      const nodes = [
        { id: 'n1', address },
        { id: 'n2', address: other },
      ];
      cluster.node('n2').address = other;
      await cluster.start('n2', { nodes });
      const host = simulation().createHost('n1');
      const timers = new Set<Timer>();
      const { start } = await findStage(8).load();
      const node = await start({
        id: 'n1',
        listen: parseAddress(address),
        nodes,
        data: join(cluster.temporaryDirectory, 'n1'),
        http: ANY_PORT,
        etcd: ANY_PORT,
        ledger: new Ledger(UNLIMITED_HEAP),
        openJournal: async (...args) => openLocked(...args),
        platform: { ...host, clock: trackTimers(host.clock, timers) },
      });
      return async () => {
        await node.close();
        await advance(1);
        const { network } = simulation();
        const listeners = [...network.listeners].filter(({ owner }) => owner === host);
        const left = {
          timers: timers.size,
          sockets: network.socketsOf('n1').length,
          listeners: listeners.length,
        };
        expect(left).to.deep.equal({ timers: 0, sockets: 0, listeners: 0 });
      };
    }

    long.it('a member leaves no timer, socket or listener behind', async () => {
      const stop = await startPair();
      expect(await cluster.set('n2', '/a', '1')).to.include({ ok: true });
      await stop();
    });

    slow.it(
      'a node that waits for the status of a peer leaves no timer, socket or listener behind',
      async () => {
        simulation().network.cut('n2', 'n1');
        const stop = await startPair();
        await advance(100);
        await stop();
      },
    );
  }),
);

describe(
  'a stopped node that has monitored the heap',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const { disconnect } = PerformanceObserver.prototype;

    afterEach(() => {
      PerformanceObserver.prototype.disconnect = disconnect;
    });

    it('the node no longer observes garbage collections', async () => {
      let disconnected = 0;
      PerformanceObserver.prototype.disconnect = function () {
        disconnected += 1;
        disconnect.call(this);
      };
      const [address = ''] = await freeAddresses(1);
      cluster.node('n1').address = address;
      await cluster.start('n1', { nodes: [{ id: 'n1', address }], ledger: new Ledger(PROCESS_HEAP) });
      await cluster.stop('n1');
      expect(disconnected).to.equal(1);
    });
  }),
);
