import type { Client } from '../../../client/client.ts';
import { MAX_GAP_MS } from '../../checks/availability.ts';
import { timeLimitMs } from '../../checks/time-limit.ts';
import type { Cluster } from '../cluster.ts';
import type { Machine } from '../machine.ts';
import type { Run } from '../run.ts';

/** A node moves to another port and becomes the leader, while another is down. That needs five voters. */
export async function checkMove(run: Run, cluster: Cluster, administrator: Client): Promise<void> {
  const [moving, late] = run.rng.shuffled(cluster.members) as [Machine, Machine];
  await late.stop();
  await cluster.move(administrator, moving);
  await cluster.insist(administrator, 'transfer-leader', { to: moving.options.id });
  await late.start();
  await using client = run.connect([late.address], { timeout: timeLimitMs(MAX_GAP_MS) });
  await client
    .get('/started')
    .catch(({ message }: Error) =>
      run.check('a member that can reach the leader catches up', false, message),
    );
}
