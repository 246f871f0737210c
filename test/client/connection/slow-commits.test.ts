import { expect } from 'chai';
import { SimDisk } from '../../../sim/disk/sim-disk.ts';
import { MS } from '../../../sim/world/event-loop.ts';
import { slow } from '../../shared/long.ts';
import { now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const IDS = ['n1', 'n2', 'n3'];
const FSYNC_MS = 1_950;
const ROUND_TRIP_MS = 120;
const TIMEOUT_MS = 60_000;

/** Each commit takes longer than the silence after which a client repeats its request at another node. */
slow.describe(
  'a new client of a cluster whose commits take over 2 s',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    beforeEach(async () => {
      const { timeline, rng } = simulation();
      const disks = IDS.map(
        () => new SimDisk({ rng: rng.fork(), after: timeline.after.bind(timeline), onDurable() {} }),
      );
      for (const [index, disk] of disks.entries()) await cluster.start(`n${index + 1}`, { disk });
      await cluster.initialise(...IDS);
      for (const disk of disks) disk.throttleUs = FSYNC_MS * MS;
      for (const id of IDS) cluster.delay(id, ROUND_TRIP_MS / 2);
    });

    // A graceful stop would wait for the slow disks.
    afterEach(() => {
      for (const node of cluster.nodes) node.kill();
    });

    for (const ids of [IDS, ['n2']])
      it(`writes after two commits, one for its session and one for the write, at ${ids.join(', ')}`, async () => {
        const startedAt = now();
        await cluster.client(ids, { timeout: TIMEOUT_MS }).set('/a', '1');
        // The repeated request for a session may take one more.
        expect(now() - startedAt).to.be.below(3 * (FSYNC_MS + 2 * ROUND_TRIP_MS));
      });
  }),
);
