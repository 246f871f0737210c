import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { TRANSPORTS, type TransportName } from '../../../src/node/options.ts';
import { long } from '../../shared/long.ts';
import { ProcessCluster } from '../../shared/process-cluster.ts';
import { RECIPE_CASES, TTL_SECONDS } from './fault-cases.ts';

const FAULTS = {
  'is killed': (cluster: Cluster, leader: string) => cluster.node(leader).kill(),
  'is cut off': (cluster: Cluster, leader: string) => cluster.partition([[leader]]),
  'is paused': (cluster: Cluster, leader: string) => cluster.node(leader).pause(),
} as const;

/** The gRPC runs use only the faults that affect connections. */
const FAULTS_BY_TRANSPORT: Readonly<Record<TransportName, readonly (keyof typeof FAULTS)[]>> = {
  lines: ['is killed', 'is cut off', 'is paused'],
  grpc: ['is killed', 'is cut off'],
};

/** The request timeout in milliseconds. It is generous, since only outcomes matter here. */
const REQUEST_TIMEOUT_MS = 30_000;

for (const transport of TRANSPORTS)
  long.describe(`the recipes over ${transport}`, function () {
    this.timeout(120_000).slow(20_000);
    // The timing is not scaled with the machine's load, so that a failover stays well within the TTL.
    const flags = ['--heartbeat', '100', '--election-timeout', '500'];
    const fixture = ProcessCluster.withoutReset({ transport, flags });

    for (const fault of FAULTS_BY_TRANSPORT[transport])
      describe(`when the leader ${fault}`, () => {
        const checksByTitle = new Map<string, () => Promise<void>>();

        // All recipes run at once, so that one fault tests them all.
        before(async () => {
          const [leader = '', ...others] = await fixture.idsFromLeader();
          await fixture.client().remove({ prefix: '/trial/' });
          const faultController = new AbortController();
          let faultedLeader: string | undefined;
          let waitPastTtl: Promise<void> | undefined;
          const context = {
            faultedLeader: () => faultedLeader,
            leaderClient: () => fixture.client([leader, ...others], { timeout: REQUEST_TIMEOUT_MS }),
            followerClient: () => fixture.client([...others, leader], { timeout: REQUEST_TIMEOUT_MS }),
            faultInjected: faultController.signal,
            waitPastTtl: async () => waitPastTtl,
          };
          const started = Object.entries(RECIPE_CASES).map(async ([title, testCase]) => {
            checksByTitle.set(title, await testCase(context));
          });
          await Promise.all(started);
          // On a busy machine another node may lead by now.
          [faultedLeader = leader] = await fixture.idsFromLeader();
          await FAULTS[fault](fixture.cluster, faultedLeader);
          waitPastTtl = new Promise(resolve => setTimeout(resolve, (TTL_SECONDS + 0.5) * 1_000));
          faultController.abort();
        });

        for (const title of Object.keys(RECIPE_CASES)) it(title, () => checksByTitle.get(title)?.());

        after(() => fixture.reset());
      });
  });
