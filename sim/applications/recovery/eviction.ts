/* An operator's mistake refuses the watch of a leader's own key. The leader must still notice when that key is removed. */
import { EVICTION } from '../../checks/recovery.ts';
import type { Cluster } from '../cluster.ts';
import type { Run } from '../run.ts';
import type { Operator } from './operator.ts';
import { KEY } from './readers.ts';

const TTL_SECONDS = 10;
/** One renewal, and the time of a read. The lease is still renewed, so the leader has nothing else to go by. */
const NOTICE_TIMEOUT_MS = 5_000;
const MISTAKE_MS = 1_000;
const MAX_DELAY_MS = 4_000;
const REFUSALS = ['wrong role', 'full quota', 'full quota after a reconnection'] as const;

export async function checkEviction(run: Run, cluster: Cluster, operator: Operator): Promise<void> {
  const refusal = run.rng.pick(REFUSALS);
  const start = (name: string) => {
    const host = run.simulation.createHost(name, { onThrow: error => run.fail(name, error) });
    // A quota of watches counts for each node.
    const addresses = cluster.addresses.slice(0, 1);
    return { host, client: host.adopt(() => operator.connectApplication(addresses)) };
  };
  const [leader, watcher] = [start('leader'), start('watcher')];
  const setRole = (fields: object) => operator.request('set-role', { role: 'app', ...fields });
  const fillQuota = async (): Promise<void> => {
    watcher.client
      .watch(KEY)
      .next()
      .catch(() => {});
    await run.sleep(MISTAKE_MS);
    await setRole({ limits: { watches: 1 } });
    await run.sleep(MISTAKE_MS);
  };

  if (refusal === 'full quota') await fillQuota();
  const leadership = await leader.client.elect('eviction', 'leader', { ttl: TTL_SECONDS });
  if (refusal === 'wrong role') {
    await setRole({ read: ['/elsewhere/'], write: ['/elsewhere/'] });
    await run.sleep(MISTAKE_MS);
    await operator.repairRole();
  } else if (refusal === 'full quota after a reconnection') {
    await fillQuota();
    for (const socket of run.simulation.network.socketsOf(leader.host.name)) socket.reset();
  }
  await run.sleep(run.rng.below(MAX_DELAY_MS));
  run.count('eviction', `a leader with a ${refusal}`);
  await operator.request('remove', { key: leadership.key });
  await run.expectWithin(NOTICE_TIMEOUT_MS, EVICTION, () =>
    leadership.isHeld ? [`it still leads after a ${refusal}`] : [],
  );
  for (const { host } of [leader, watcher]) host.kill();
}
