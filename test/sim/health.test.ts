import { expect } from 'chai';
import type { NodeStatus } from '../../server/api/lines/status.ts';
import { addEventsListener } from '../../server/ports/events.ts';
import {
  runScenario,
  ScenarioDriver,
  type ScenarioDriverOptions,
} from '../../sim/scenarios/scenario-driver.ts';
import { MS } from '../../sim/world/event-loop.ts';
import type { SimNode } from '../../sim/world/sim-node.ts';
import { long, slow } from '../shared/long.ts';

/** A stall must be reported within this time. */
const REPORT_WITHIN_MS = 8_000;
const WRITE_INTERVAL_MS = 250;
/** Snapshots are taken on request, leave no log behind, and are sent in small chunks. */
const SNAPSHOT_LIMITS = { entries: 100_000, bytes: 67_108_864, tail: 0, catchUp: 0, chunkBytes: 300 };

function statusOf({ id, process }: SimNode): NodeStatus {
  if (process === undefined) throw new Error(`${id} is down`);
  return process.node.status;
}

function stallDisk({ disk }: SimNode): void {
  disk.stalls = () => true;
}

/** A simulated cluster that n1 leads, and what its nodes log. */
class Cluster {
  readonly driver: ScenarioDriver;
  readonly log: string[] = [];
  #writes = 0;

  constructor(driver: ScenarioDriver) {
    this.driver = driver;
  }

  /** The reported stalls by node id. Nodes that are down or have no stall are omitted. */
  get stalls(): Record<string, readonly string[]> {
    const running = this.driver.nodes.filter(({ isRunning }) => isRunning).map(statusOf);
    return Object.fromEntries(running.flatMap(({ node, stalled }) => (stalled ? [[node, stalled]] : [])));
  }

  get stuckMembers(): string[] {
    return statusOf(this.driver.node(1)).members.flatMap(({ id, stuck }) => (stuck ? [id] : []));
  }

  get warnings(): string[] {
    return this.log.filter(line => line.startsWith('warn'));
  }

  /** Sends writes to n1 for this long, without waiting for replies. */
  write(durationMs = REPORT_WITHIN_MS): void {
    for (let elapsed = 0; elapsed < durationMs; elapsed += WRITE_INTERVAL_MS) {
      this.#writes += 1;
      this.driver.set(this.driver.node(1), `/key/${this.#writes}`, 'x'.repeat(100));
      this.driver.elapse(WRITE_INTERVAL_MS);
    }
  }

  /** Stops n3 and compacts the leader's log, so that n3 needs a snapshot when it starts. */
  leaveThirdBehind(): void {
    const { driver } = this;
    driver.world.kill(driver.node(3));
    this.write();
    driver.expectOk(driver.request(driver.node(1), { op: 'snapshot' }), 'a snapshot');
    this.log.length = 0;
  }
}

/** Runs a test, repairs all faults, and checks that every stall is over then. */
function simulate(
  test: (cluster: Cluster, ...nodes: SimNode[]) => void,
  options: Partial<ScenarioDriverOptions> = {},
): Cluster {
  const cluster = new Cluster(new ScenarioDriver({ size: 3, ...options }));
  const stopListening = addEventsListener(({ level, node, message }) =>
    cluster.log.push(`${level} ${node}: ${message}`),
  );
  try {
    const violation = runScenario(cluster.driver, driver => {
      driver.start();
      driver.establishLeader(driver.node(1));
      driver.waitForConvergence();
      driver.elapse(500);
      test(cluster, ...driver.nodes);
      driver.recover();
      driver.elapse(1_000);
      expect(cluster.stalls).to.deep.equal({});
      expect(driver.nodes.flatMap(node => statusOf(node).notices)).to.deep.equal([]);
    });
    expect(violation?.message).to.equal(undefined);
  } finally {
    stopListening();
  }
  return cluster;
}

describe('health is derived from progress', () => {
  long.it(
    'when fsync stalls on both followers, every node reports the stall, and logs its start and end once',
    () => {
      const { log, warnings } = simulate((cluster, _n1, n2, n3) => {
        stallDisk(n2);
        stallDisk(n3);
        cluster.write();
        const atFollower = ['disk', 'commit'];
        expect(cluster.stalls).to.deep.equal({ n1: ['commit'], n2: atFollower, n3: atFollower });
        expect(cluster.stuckMembers).to.deep.equal(['n2', 'n3']);
        cluster.driver.recover();
        cluster.driver.elapse(11_000);
      });
      expect(warnings).to.include.members([
        'warn n1: the cluster cannot commit writes: its leader n1 has waited over 5 s for n2, n3 to store them',
        'warn n2: the disk of n2 is stalled: a write has waited over 5 s for fsync, so check that disk',
        'warn n3: the cluster cannot commit writes: see the status or the log of its leader n1',
      ]);
      expect(warnings).to.have.length(7);
      expect(log).to.include.members(
        warnings.map(line => line.replace(/^warn (n\d): /, 'info $1: solved: ')),
      );
    },
  );

  long.it('one write that cannot be committed is enough to report a stall', () => {
    simulate((cluster, n1, n2, n3) => {
      stallDisk(n2);
      stallDisk(n3);
      cluster.driver.set(n1, '/a', '1');
      cluster.driver.elapse(30_000);
      expect(cluster.stalls.n1).to.deep.equal(['commit']);
    });
  });

  long.it(
    'a leader with a stalled disk reports only the disk stall, since its followers still form a majority',
    () => {
      simulate((cluster, n1) => {
        stallDisk(n1);
        cluster.write();
        expect(cluster.stalls).to.deep.equal({ n1: ['disk'] });
      });
    },
  );

  slow.it('a single node whose disk stalls cannot commit', () => {
    simulate(
      (cluster, n1) => {
        stallDisk(n1);
        cluster.write();
        expect(cluster.stalls).to.deep.equal({ n1: ['disk', 'commit'] });
      },
      { size: 1 },
    );
  });

  long.it('a cluster whose disks are all full reports the full disk as the cause of its commit stall', () => {
    simulate((cluster, ...nodes) => {
      for (const { disk } of nodes) disk.freeBytes = 0;
      cluster.write();
      expect(Object.keys(cluster.stalls)).to.deep.equal(['n1', 'n2', 'n3']);
      expect(cluster.warnings).to.include(
        'warn n1: the cluster cannot commit writes: the disk of its leader n1 is full',
      );
      expect(cluster.warnings.join()).to.not.contain('fsync');
      for (const { disk } of nodes) disk.freeBytes = Number.POSITIVE_INFINITY;
    });
  });

  long.it('disks that work, but are too slow for writes to succeed, are reported without flapping', () => {
    simulate((cluster, ...nodes) => {
      const { syncLatencyUs: latency } = (nodes[0] as SimNode).disk;
      for (const { disk } of nodes) disk.syncLatencyUs = 8_000 * MS;
      cluster.write(20_000);
      for (let second = 0; second < 10; second += 1) {
        cluster.write(1_000);
        expect(cluster.stalls.n1).to.include('commit');
      }
      for (const { disk } of nodes) disk.syncLatencyUs = latency;
      // A sync that has begun keeps its duration, which is exponentially distributed.
      const isRecovered = () => Object.keys(cluster.stalls).length === 0;
      cluster.driver.waitUntil(isRecovered, 'the last slow sync ends', 20 * 8_000);
    });
  });

  long.it(
    'a follower that gets heartbeats but no entries reports a replication stall, and the leader marks it stuck',
    () => {
      simulate((cluster, _n1, _n2, n3) => {
        cluster.driver.dropMessages((_from, to, { type }) => to === n3.id && type === 'append');
        cluster.write();
        expect(cluster.stalls).to.deep.equal({ n3: ['replication'] });
        expect(cluster.stuckMembers).to.deep.equal(['n3']);
      });
    },
  );

  long.it('a stuck follower is still reported as stuck when its connection flaps', () => {
    simulate((cluster, _n1, _n2, n3) => {
      let isBroken = false;
      cluster.driver.dropMessages(
        (from, to, { type }) => (to === n3.id && type === 'append') || (isBroken && from === n3.id),
      );
      for (let round = 0; round < 5; round += 1) {
        for (isBroken of [true, false]) cluster.write(1_500);
      }
      expect(cluster.stuckMembers).to.deep.equal(['n3']);
    });
  });

  long.it(
    'a follower whose replies to the leader are lost reports a replication stall, even in an idle cluster',
    () => {
      simulate((cluster, _n1, _n2, n3) => {
        cluster.driver.dropMessages(from => from === n3.id);
        cluster.driver.elapse(REPORT_WITHIN_MS);
        expect(cluster.stalls).to.deep.equal({ n3: ['replication'] });
      });
    },
  );

  long.it('a follower that is out of memory is reported as stuck, not as having a network problem', () => {
    simulate((cluster, _n1, _n2, n3) => {
      n3.heap.fill(0.9);
      cluster.write();
      expect(cluster.stalls).to.deep.equal({ n3: ['replication'] });
      expect(statusOf(n3).notices.map(({ code }) => code)).to.deep.equal(['out-of-memory']);
      n3.heap.fill(0);
    });
  });

  long.it('a follower that never completes a snapshot is stuck', () => {
    simulate(
      (cluster, _n1, _n2, n3) => {
        cluster.leaveThirdBehind();
        cluster.driver.dropMessages(
          (_from, _to, message) => message.type === 'install' && message.offset > 1_000,
        );
        cluster.driver.world.start(n3);
        cluster.driver.elapse(REPORT_WITHIN_MS);
        expect(cluster.stalls).to.deep.equal({ n3: ['replication'] });
      },
      { limits: SNAPSHOT_LIMITS },
    );
  });

  long.it('a follower that receives a snapshot slowly but steadily raises no alarm', () => {
    simulate(
      (cluster, n1, _n2, n3) => {
        const { driver } = cluster;
        cluster.leaveThirdBehind();
        let allowedBytes = 0;
        driver.dropMessages(
          (_from, _to, message) => message.type === 'install' && message.offset > allowedBytes,
        );
        driver.world.start(n3);
        for (; allowedBytes < 3_000; allowedBytes += 200) driver.elapse(1_000);
        expect(statusOf(n3).applied).to.be.below(statusOf(n1).snapshot.index);
        expect(cluster.warnings).to.deep.equal([]);
      },
      { limits: SNAPSHOT_LIMITS },
    );
  });

  long.it('a follower that takes long to load a snapshot raises no alarm', () => {
    simulate(
      (cluster, n1, _n2, n3) => {
        cluster.leaveThirdBehind();
        cluster.driver.world.start(n3);
        const loader = n3.replica?.internals.loader;
        if (loader === undefined) throw new Error('n3 has not started');
        const { runSlice } = loader;
        loader.runSlice = () => {};
        cluster.write();
        expect(loader.isLoading).to.equal(true);
        loader.runSlice = runSlice;
        cluster.write();
        expect(statusOf(n3).applied).to.equal(statusOf(n1).applied);
        expect(cluster.warnings).to.deep.equal([]);
      },
      { limits: SNAPSHOT_LIMITS },
    );
  });

  long.it('an idle cluster, slow disks and slow links raise no alarm', () => {
    const { warnings } = simulate((cluster, ...nodes) => {
      cluster.driver.elapse(15_000);
      for (const { disk } of nodes) disk.syncLatencyUs = 500 * MS;
      cluster.driver.setLatency(100);
      cluster.write(15_000);
    });
    expect(warnings).to.deep.equal([]);
  });

  it('a process pause is not reported as a disk stall', () => {
    const { warnings } = simulate(
      ({ driver }, n1) => {
        stallDisk(n1);
        driver.set(n1, '/a', '1');
        driver.elapse(500);
        driver.world.pause(n1, 20_000);
        driver.elapse(21_000);
      },
      { size: 1 },
    );
    expect(warnings).to.deep.equal([]);
  });
});
