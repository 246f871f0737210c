import { expect } from 'chai';
import { checkFailover, isSettled } from '../../sim/checks/progress.ts';
import { runScenario, ScenarioDriver } from '../../sim/scenarios/scenario-driver.ts';
import { MS } from '../../sim/world/event-loop.ts';
import { ServiceProbes } from '../../sim/world/service-probes.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';
import { slow } from '../shared/long.ts';
import { withThresholds } from '../shared/thresholds.ts';

/** Plays a scenario in a cluster that n1 leads, with the duration of each node's fsync. */
function playWithDisks(
  fsyncsMs: readonly number[],
  play: (driver: ScenarioDriver) => void,
  timing = DEFAULT_TIMING,
): void {
  const violation = runScenario(new ScenarioDriver({ size: fsyncsMs.length, timing }), driver => {
    const [leader] = driver.startWithLeader();
    driver.waitForLevel(leader);
    driver.waitForConvergence();
    for (const [index, fsyncMs] of fsyncsMs.entries()) driver.node(index + 1).disk.throttleUs = fsyncMs * MS;
    play(driver);
  });
  if (violation !== undefined) throw violation;
}

/** Sends a write to n1 several times a second from now on, so that its log always has uncommitted entries. */
function keepWriting(driver: ScenarioDriver): void {
  driver.set(driver.node(1), '/a', 'busy');
  driver.world.timeline.after(200 * MS, () => keepWriting(driver));
}

slow.describe('a cluster with slow disks', () => {
  for (const fsyncsMs of [
    [0, 0, 1_300],
    [2_000, 2_000, 2_000],
    [0, 0, 0, 2_000, 2_000],
  ])
    it(`replaces its leader with fsyncs of ${fsyncsMs.join(', ')} ms`, () => {
      playWithDisks(fsyncsMs, driver => {
        const { world } = driver;
        driver.expectOk(driver.set(driver.node(1), '/a', 'before'), 'a write at the old leader');
        world.kill(driver.node(1));
        driver.waitUntil(() => world.leader !== undefined, 'a leader is elected', 30_000);
        driver.expectOk(
          driver.set(world.leader ?? driver.node(2), '/a', 'after'),
          'a write at the new leader',
        );
      });
    });

  for (const fsyncMs of [0, 2_000])
    it(`elects a leader with fsyncs of 2 s, while a third node with fsyncs of ${fsyncMs} ms keeps restarting`, () => {
      playWithDisks([fsyncMs, 2_000, 2_000], driver => {
        const { world } = driver;
        const { lastIndex } = world.ledger;
        const keepRestarting = (): void => {
          driver.restart(driver.node(1));
          world.timeline.after(1_500 * MS, keepRestarting);
        };
        keepRestarting();
        driver.waitUntil(() => world.ledger.lastIndex > lastIndex, 'a new leader commits', 55_000);
      });
    });

  for (const periodMs of [700, 1_000])
    it(`serves writes with fsyncs of 2 s, while a fast node is cut off and back every ${periodMs} ms`, () => {
      playWithDisks([0, 2_000, 2_000], driver => {
        const { world } = driver;
        const healthy = driver.nodes.slice(1);
        const paths = healthy.flatMap(({ id }) => [world.path(id, 'n1'), world.path('n1', id)]);
        const flap = (): void => {
          for (const path of paths)
            if (path.isCut) path.heal();
            else path.cut(true);
          world.timeline.after(periodMs * MS, flap);
        };
        driver.setLatency(60);
        flap();
        const end = world.seconds + 60;
        new ServiceProbes(world, healthy, 55_000).runUntil(() => world.seconds > end);
      });
    });

  it('names the slow disk in the status of its node until a leader is elected', () => {
    playWithDisks([0, 0, 1_300], driver => {
      const notices = () => driver.nodes.flatMap(({ process }) => process?.node.status.notices ?? []);
      driver.world.kill(driver.node(1));
      driver.elapse(2_000);
      expect(notices().map(({ code }) => code)).to.deep.equal(['slow-fsync']);
      expect(notices()[0]?.message).to.include('the disk of n3 is slow: fsync takes over 250 ms');
      driver.waitUntil(
        () => driver.world.leader !== undefined && notices().length === 0,
        'the notice ends',
        30_000,
      );
    });
  });

  it('promotes a learner that is as slow as the voters, while clients write', () => {
    playWithDisks([600, 600, 600], driver => {
      const leader = driver.node(1);
      driver.joinLearner(leader).disk.throttleUs = 600 * MS;
      keepWriting(driver);
      driver.elapse(1_000);
      const members = driver.nodes.map(({ id }) => id);
      driver.requestOk(leader, { op: 'change-membership', members, timeout: 9_000 }, 'the promotion');
    });
  });

  it('transfers its leadership while clients write, if the election timeout is four fsyncs', () => {
    const timing = { ...DEFAULT_TIMING, electionTicks: (4 * 600) / DEFAULT_TIMING.tick };
    playWithDisks(
      [600, 600, 600],
      driver => {
        keepWriting(driver);
        driver.elapse(1_000);
        driver.requestOk(driver.node(1), { op: 'transfer-leader', timeout: 9_000 }, 'the transfer');
      },
      timing,
    );
  });
});

slow.describe('the failover check of slow seeds', () => {
  it('accepts a slow disk in the remaining majority, but not one that prevents an election', () => {
    const check = ({ world }: ScenarioDriver) => checkFailover(world, 10_000);
    playWithDisks([0, 0, 600], check);
    expect(() => playWithDisks([0, 0, 60_000], check)).to.throw('a majority elects a leader');
  });
});

slow.describe('the wait for convergence at the end of a seed', () => {
  /** Returns whether the cluster settles within 7 s, with fsyncs of 1.3 s. */
  function settles(disturb: (driver: ScenarioDriver) => void): boolean {
    let hasSettled = false;
    playWithDisks([1_300, 1_300, 1_300], driver => {
      const { world } = driver;
      for (const ttl of [12, 16, 20]) driver.request(driver.node(1), { op: 'grant', ttl });
      driver.elapse(3_000);
      disturb(driver);
      driver.set(driver.node(1), '/a', 'last');
      driver.elapse(100);
      hasSettled = world.runUntil(() => isSettled(world), 7_000);
      if (hasSettled) expect(world.ledger.model.rev, 'the revision once it has settled').to.equal(1);
    });
    return hasSettled;
  }

  it('waits for a write, but not for the leases for which the leader logs the time without a pause', () => {
    expect(settles(() => {})).to.equal(true);
  });

  it('fails if a node does not catch up', () => {
    expect(settles(driver => driver.world.kill(driver.node(3)))).to.equal(false);
  });
});

slow.describe('the probes of a healthy majority', () => {
  function probe(fsyncMs: number): void {
    playWithDisks([fsyncMs, fsyncMs, fsyncMs], driver =>
      new ServiceProbes(driver.world, [driver.node(2)], 5_000).runFor(10_000),
    );
  }

  it('fail if no write succeeds within the promised time', () => {
    expect(() => probe(60_000)).to.throw('no set for 5000 ms');
  });

  describe('with tiny windows', () => {
    withThresholds({ forwardWindowBytes: 1, minProposalWindowBytes: 1 });

    it('have time to queue behind each other', () => {
      expect(() => probe(1_000)).not.to.throw();
    });

    it('fail after ten times as long, although their phase has ended by then', () => {
      expect(() => probe(60_000)).to.throw('no set for 50000 ms');
    });
  });
});

slow.describe('the check for late expiry', () => {
  const LEASE_COUNT = 40;
  withThresholds({ expiriesPerEntry: 1 });

  function expireTogether(disturb: (driver: ScenarioDriver) => void): void {
    playWithDisks([600, 600, 600], driver => {
      const { leases } = driver.world.ledger.model;
      driver.world.checkLeaseExpiry();
      for (let count = 0; count < LEASE_COUNT; count += 1)
        driver.request(driver.node(1), { op: 'grant', ttl: 2 });
      driver.waitUntil(() => leases.size === LEASE_COUNT, 'the leases are granted');
      driver.waitUntil(() => leases.size < LEASE_COUNT, 'the first lease expires');
      disturb(driver);
      driver.waitUntil(() => leases.size === 0, 'all leases expire', 60_000);
    });
  }

  it('leaves time for leases that expire one in each entry', () => {
    expect(() => expireTogether(() => {})).not.to.throw();
  });

  it('fails if the leader stops before the last of them', () => {
    const stopExpiry = (driver: ScenarioDriver) => {
      const leases = driver.node(1).replica?.store.leases;
      Object.defineProperty(leases, 'nextExpiry', { value: undefined });
    };
    expect(() => expireTogether(stopExpiry)).to.throw('no lease expires late');
  });
});
