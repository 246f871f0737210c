import type { Client } from '../../client/client.ts';
import { currentPlatform } from '../../client/connection/platform.ts';
import { sleep } from '../../src/ports/clock.ts';
import { long, sample, slow } from '../shared/long.ts';
import { ProcessCluster } from '../shared/process-cluster.ts';
import { isSimulated, simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';
import { type FaultContext, RECIPE_CASES } from './fault-cases.ts';

interface Fixture {
  client(ids?: readonly string[]): Client;
  idsFromLeader(): Promise<string[]>;
}

/** Declares a test for each recipe. All recipes run at once, so that one fault of the leader tests them all. */
function declareRecipeTests(fixture: Fixture, ttl: number, injectFault: (leader: string) => unknown): void {
  const checksByTitle = new Map<string, () => Promise<void>>();

  before(async () => {
    const [leader = '', ...others] = await fixture.idsFromLeader();
    await fixture.client().remove({ prefix: '/trial/' });
    const faultController = new AbortController();
    let faultedLeader: string | undefined;
    let waitPastTtl: Promise<void> | undefined;
    const context: FaultContext = {
      ttl,
      faultedLeader: () => faultedLeader,
      leaderClient: () => fixture.client([leader, ...others]),
      followerClient: () => fixture.client([...others, leader]),
      faultInjected: faultController.signal,
      waitPastTtl: async () => waitPastTtl,
    };
    const started = Object.entries(RECIPE_CASES).map(async ([title, testCase]) => {
      checksByTitle.set(title, await testCase(context));
    });
    await Promise.all(started);
    // On real time, another node may lead by now.
    [faultedLeader = leader] = isSimulated() ? [leader] : await fixture.idsFromLeader();
    await injectFault(faultedLeader);
    waitPastTtl = sleep(currentPlatform().clock, (ttl + 0.5) * 1_000);
    faultController.abort();
  });

  for (const title of Object.keys(RECIPE_CASES)) it(title, () => checksByTitle.get(title)?.());
}

const FAULTS: Readonly<Record<string, (cluster: TestCluster, leader: string) => void>> = {
  'is killed': (cluster, leader) => cluster.node(leader).kill(),
  'is cut off': (cluster, leader) => cluster.partition([[leader]]),
  'is paused': (cluster, leader) => cluster.node(leader).pause(),
};

for (const [fault, injectFault] of Object.entries(FAULTS))
  (fault === 'is killed' ? slow.describe : long.describe)(
    `the recipes when the leader ${fault}`,
    simulated(() => {
      const cluster = new TestCluster();
      before(() => cluster.bootstrap());
      declareRecipeTests(cluster, 10, leader => injectFault(cluster, leader));
      after(() => cluster.close());
    }),
  );

long.describe('the recipes over gRPC', function () {
  this.timeout(120_000).slow(60_000);
  const flags = ['--heartbeat', '100', '--election-timeout', '500'];

  // Only the faults that affect connections.
  for (const fault of sample(['is killed', 'is cut off'], 1))
    describe(`when the leader ${fault}`, () => {
      const hasSwitchboard = fault === 'is cut off';
      // Declared first, so that the clients close before the nodes stop.
      after(() => processes.reset());
      const processes = ProcessCluster.withoutReset({ transport: 'grpc', flags, hasSwitchboard });
      const fixture: Fixture = {
        client: ids => processes.client(ids, { timeout: 60_000 }),
        idsFromLeader: () => processes.idsFromLeader(),
      };
      declareRecipeTests(fixture, 20, leader =>
        hasSwitchboard ? processes.cluster.partition([[leader]]) : processes.cluster.node(leader).kill(),
      );
    });
});
