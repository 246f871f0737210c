import { setTimeout as pause } from 'node:timers/promises';
import { poll } from '../../lab/cluster/poll.ts';
import { runCommand } from './command.ts';
import { maxCpuWait, readCpuWaits } from './cpu-wait.ts';
import { incomingSnapshotBytes } from './node-files.ts';
import type { World } from './world.ts';

/** The nodes must report the cause once an outage or a member's stall has lasted this long. */
export const REPORT_WITHIN_MS = 10_000;
/** The cluster counts as serving while the last write was acknowledged at most this long ago. */
const MAX_WRITE_AGE_WHILE_SERVING_MS = 2_000;
const POLL_INTERVAL_MS = 250;
const REQUEST_TIMEOUT_MS = 5_000;
/** How long a symptom may take to appear, and how long its reports may persist after the repair. */
const SYMPTOM_TIMEOUT_MS = 40_000;
/** `raftline status` waits only 1.5 s for each member, so on a busy machine one attempt is not enough. */
const MIN_CHECK_ATTEMPTS = 3;
/** A node does not log an unresolved problem twice, so warnings from this long before the fault count too. */
const LOG_LOOKBACK_MS = 60_000;

export const HEALTH_CHECKS = {
  status: 'status says why there is no progress',
  log: 'the log says why there is no progress',
  alert: 'the metrics behind an alert show that there is no progress',
  readiness: 'a node that cannot serve is live, but not ready',
  recovery: 'no stall is reported after a repair',
} as const;

/** What clients can see of a fault: writes fail, or they succeed while some members make no progress. */
type Symptom = { readonly kind: 'outage' } | { readonly kind: 'members'; readonly ids: readonly string[] };

/** The result of a check, with details for the report. */
type Finding = readonly [name: string, holds: boolean, found: string];

/**
 * Checks that the cluster reports the current fault. The symptom is detected from acknowledged writes, applied
 * indexes and snapshot files, independently of the nodes' health reports. `cause` must match the output of `status` and
 * the log. `msSinceLastWrite` returns the time since any client's write was acknowledged.
 */
export async function checkFaultIsReported(
  world: World,
  cause: RegExp,
  msSinceLastWrite: () => number,
): Promise<void> {
  const startedAt = Date.now();
  const waits = readCpuWaits(world.cluster.nodes);
  const symptom = await awaitSymptom(world, msSinceLastWrite);
  if (symptom === undefined) return;
  // A node's timers do not advance while it waits for a CPU, so extend the deadline by that wait.
  const deadline = performance.now() + maxCpuWait(waits, readCpuWaits(world.cluster.nodes));
  for (let attempt = 1; ; attempt += 1) {
    const findings = [
      examineLog(world, symptom, cause, startedAt),
      ...(await Promise.all([
        examineMetrics(world, symptom),
        examineProbes(world, symptom),
        examineStatus(world, symptom, cause),
      ])),
    ];
    const isLastAttempt = attempt >= MIN_CHECK_ATTEMPTS && performance.now() >= deadline;
    if (isLastAttempt || findings.every(([, holds]) => holds)) {
      const description =
        symptom.kind === 'outage' ? 'writes fail' : `${symptom.ids.join(', ')} made no progress`;
      for (const [name, holds, found] of findings)
        world.check(name, holds, `${description}, but found: ${found}`);
      return;
    }
    await pause(POLL_INTERVAL_MS);
  }
}

/** Checks that all stalls end once every fault is repaired. This finds false alarms, and members that stay stuck. */
export async function checkStallsEnd(world: World, faults: string): Promise<void> {
  let notices: string[] = [];
  const haveEnded = await poll(async () => {
    const statuses = await Promise.all(world.ids.map(id => world.request(id, { op: 'status' })));
    notices = statuses
      .filter(status => status?.stalled || status?.members?.some(({ stuck }: { stuck?: boolean }) => stuck))
      .map(status => `${status?.node}: ${status?.notice}`);
    return notices.length === 0;
  }, SYMPTOM_TIMEOUT_MS);
  world.check(HEALTH_CHECKS.recovery, haveEnded, `after ${faults}: ${notices.join('\n')}`);
}

/** Waits until a symptom has lasted for `REPORT_WITHIN_MS`; undefined if none does. */
async function awaitSymptom(world: World, msSinceLastWrite: () => number): Promise<Symptom | undefined> {
  const startedAt = performance.now();
  const progress = new Map(world.ids.map(id => [id, { applied: 0, at: startedAt }]));
  // A new leader restarts its stall timers for all members.
  let election = { term: 0, at: startedAt };
  // A member that receives a snapshot is neither stalled nor ready, so the members are judged once it has had time to
  // catch up. Only a new maximum counts, since a transfer that keeps starting over is a stall.
  const maxSnapshotBytes = new Map<string, number>();
  let snapshotGrewAt = startedAt;
  while (performance.now() - startedAt < SYMPTOM_TIMEOUT_MS) {
    const statuses = await Promise.all(
      world.ids.map(id => world.request(id, { op: 'status' }, REQUEST_TIMEOUT_MS)),
    );
    const now = performance.now();
    for (const [index, id] of world.ids.entries()) {
      const applied = statuses[index]?.applied;
      const term = statuses[index]?.term ?? 0;
      if (term > election.term) election = { term, at: now };
      // A running node that was too slow to reply may still have made progress.
      const isUnknown = applied === undefined && world.node(id).state === 'running';
      const last = progress.get(id)?.applied ?? 0;
      if (isUnknown || applied > last) progress.set(id, { applied: applied ?? last, at: now });
      const snapshotBytes = incomingSnapshotBytes(world.disks.pathOf(id));
      if (snapshotBytes > (maxSnapshotBytes.get(id) ?? 0)) {
        maxSnapshotBytes.set(id, snapshotBytes);
        snapshotGrewAt = now;
      }
    }
    if (msSinceLastWrite() >= REPORT_WITHIN_MS) return { kind: 'outage' };
    const ids = [...progress].flatMap(([id, { at }]) =>
      now - Math.max(at, election.at, snapshotGrewAt) >= REPORT_WITHIN_MS ? [id] : [],
    );
    if (ids.length > 0 && msSinceLastWrite() <= MAX_WRITE_AGE_WHILE_SERVING_MS)
      return { kind: 'members', ids };
    await pause(POLL_INTERVAL_MS);
  }
  return undefined;
}

function runningIds(world: World): string[] {
  return world.ids.filter(id => world.node(id).state === 'running');
}

/** Whether the lines name the cause. For stalled members, each must have its own matching line. */
function mentionsCause(lines: readonly string[], symptom: Symptom, cause: RegExp): boolean {
  const reasons = lines.filter(line => cause.test(line));
  if (symptom.kind === 'outage') return reasons.length > 0;
  return symptom.ids.every(id => reasons.some(line => new RegExp(`\\b${id}\\b`).test(line)));
}

async function examineStatus(world: World, symptom: Symptom, cause: RegExp): Promise<Finding> {
  const [id] = runningIds(world);
  if (id === undefined) return [HEALTH_CHECKS.status, false, 'no node is running'];
  const { status, out, err } = await runCommand(['status', '--address', world.node(id).address]);
  const hasExpectedExitStatus = status === (symptom.kind === 'outage' ? 1 : 0);
  const holds =
    hasExpectedExitStatus && !out.includes('All is well') && mentionsCause(out.split('\n'), symptom, cause);
  return [HEALTH_CHECKS.status, holds, `exit status ${status}\n${out}${err}`];
}

function examineLog(world: World, symptom: Symptom, cause: RegExp, startedAt: number): Finding {
  const warnings = world.ids.flatMap(id => {
    const unresolvedWarnings = new Set<string>();
    for (const line of world.logOf(id)) {
      const [, time = '', kind, message = ''] = /(\S+) (warn|solved): (.*)$/.exec(line) ?? [];
      if (kind === 'solved') unresolvedWarnings.delete(message);
      else if (Date.parse(time) >= startedAt - LOG_LOOKBACK_MS) unresolvedWarnings.add(message);
    }
    return [...unresolvedWarnings];
  });
  return [HEALTH_CHECKS.log, mentionsCause(warnings, symptom, cause), warnings.join('\n') || 'no warning'];
}

/** Checks the metrics against the alert conditions of examples/alerts.yaml (see test/examples/alerts.test.ts). */
async function examineMetrics(world: World, symptom: Symptom): Promise<Finding> {
  const replies = await Promise.all(runningIds(world).map(id => httpGet(world, id, '/metrics')));
  const samples = replies.flatMap(({ text }) =>
    text.split('\n').filter(line => /^raftline_(stalled|has_leader|member_(stuck|active))\b/.test(line)),
  );
  const hasSample = (sample: string) => samples.includes(`raftline_${sample}`);
  const holds =
    symptom.kind === 'outage'
      ? hasSample('stalled{kind="commit"} 1') || (hasSample('has_leader 0') && !hasSample('has_leader 1'))
      : symptom.ids.every(
          id => hasSample(`member_stuck{member="${id}"} 1`) || hasSample(`member_active{member="${id}"} 0`),
        );
  return [HEALTH_CHECKS.alert, holds, [...new Set(samples)].join('\n')];
}

async function examineProbes(world: World, symptom: Symptom): Promise<Finding> {
  const results = await Promise.all(
    runningIds(world).map(async id => {
      const [live, ready] = await Promise.all([httpGet(world, id, '/livez'), httpGet(world, id, '/readyz')]);
      const cannotServe = symptom.kind === 'outage' || symptom.ids.includes(id);
      const holds = live.status === 200 && ready.status === (cannotServe ? 503 : 200);
      return { holds, found: `${id}: /livez ${live.status}, /readyz ${ready.status} ${ready.text.trim()}` };
    }),
  );
  return [
    HEALTH_CHECKS.readiness,
    results.every(({ holds }) => holds),
    results.map(({ found }) => found).join('\n'),
  ];
}

/** Returns HTTP status 0 if the request fails. */
async function httpGet(world: World, id: string, path: string): Promise<{ status: number; text: string }> {
  try {
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    const response = await fetch(`http://${world.node(id).httpAddress}${path}`, { signal });
    return { status: response.status, text: await response.text() };
  } catch (error) {
    return { status: 0, text: String(error) };
  }
}
