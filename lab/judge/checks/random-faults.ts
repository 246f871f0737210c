import type { Check, CheckContext } from './check.ts';
import { without } from './moves.ts';

const FAULTS_PER_ROUND = 10;

async function injectRandomFault({ cluster, monitor, rng }: CheckContext): Promise<void> {
  // All draws come first, so that a seed gives the same schedule whoever leads.
  const shuffled = rng.shuffled(cluster.ids);
  const [kind, targetsLeader, minority] = [rng.below(7), rng.chance(0.6), rng.between(1, 2)];
  const leader = targetsLeader ? (await monitor.findLeader(cluster.ids))?.id : undefined;
  const order = leader === undefined ? shuffled : [leader, ...without(shuffled, leader)];
  const [victims, others] = [order.slice(0, minority), order.slice(minority)];
  if (kind <= 1) cluster.partition(victims);
  else if (kind === 2) cluster.partitionWithoutLoss(victims);
  else if (kind === 3) await cluster.restart(...victims);
  else if (kind === 4) cluster.partitionWithoutLoss();
  else {
    cluster.heal();
    const victim = victims.slice(0, 1);
    if (kind === 5) cluster.cut(victim, others);
    else cluster.cut(others, victim);
  }
}

export const RANDOM_FAULTS: Check = {
  name: 'random-faults',
  stage: 6,
  title: 'histories are linearizable under random faults',
  hint: 'Compare your code with Figure 2, rule by rule.',
  shape: { nodes: 5 },
  async run(context) {
    const { cluster, clients, rng, soakMs = 1 } = context;
    // Only the pauses between faults count as time, so that a seed gives the same schedule on every machine.
    for (let elapsedMs = 0; elapsedMs < soakMs;) {
      await clients.underLoad(rng, 0.5, async () => {
        for (let count = 0; count < FAULTS_PER_ROUND; count += 1) {
          await injectRandomFault(context);
          const pauseMs = rng.between(200, 1_200);
          elapsedMs += pauseMs;
          await cluster.sleep(pauseMs);
        }
        cluster.partitionWithoutLoss();
      });
      await clients.verify(cluster.ids);
    }
  },
};
