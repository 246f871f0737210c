import type { Lock, Turn } from '../../client/client.ts';
import type { Application, Workload } from './application.ts';
import { Holders } from './holders.ts';
import { MAX_DRIFT } from './run.ts';

export const TTL_SECONDS = 2;
/** The prefixes of the keys that must not outlive their applications. */
export const LEASED_PREFIXES = ['/locks/', '/elections/', '/services/', '/leased/', '/etcd-lock/'];

const MAX_ATTEMPTS = 3;
/** Applications that call `once` within the same period use the same run id. */
const JOB_PERIOD_MS = 1_500;

/** Locks, elections, run-once jobs, leases and registrations (docs/guides/coordination.md). */
export function coordinationWorkloads(): Record<string, Workload> {
  const lockHolders = new Holders('/locks/lock/');
  const leaders = new Holders('/elections/election/');
  const jobs = new Map<string, Job>();
  return {
    async withLock(application) {
      const { client, signal, run } = application;
      const options = { ttl: TTL_SECONDS, signal, ...(run.rng.chance(0.3) && { wait: run.rng.below(3) }) };
      await client.withLock('lock', lock => lockHolders.hold(application, turnOf(lock)), options);
    },
    async lock(application) {
      const { client, signal, run, name } = application;
      const lock = await client.lock('lock', { ttl: TTL_SECONDS, signal });
      try {
        run.check('a lock is held when it is acquired', lock.isHeld, name);
        await lockHolders.writeGuarded(application, lock);
      } finally {
        await lock.release();
      }
      if (lock.lost.aborted) return;
      const hasWritten = await lockHolders.writeGuarded(application, lock);
      run.check('a guarded write fails once the lock is released', !hasWritten, name);
    },
    async lead(application) {
      const { client, signal, run, name } = application;
      const work = async (turn: Turn): Promise<void> => {
        const leader = await client.leader('election');
        const isSeen = leader?.value === name || turn.signal.aborted;
        run.check('every client sees the leader', isSeen, `${name} leads, but sees ${leader?.value}`);
        await leaders.hold(application, turn);
      };
      await client.lead('election', name, work, { ttl: TTL_SECONDS, signal });
    },
    once(application) {
      const id = String(Math.floor(application.run.now / JOB_PERIOD_MS));
      const job = jobs.get(id) ?? { id, holders: new Holders(`/locks/once/job/${id}/`), starts: 0 };
      jobs.set(id, job);
      return runOnce(application, job);
    },
    lease: holdLease,
    register,
  };
}

function turnOf({ lost, fence, guard }: Lock): Turn {
  return { signal: lost, fence, guard };
}

interface Job {
  readonly id: string;
  readonly holders: Holders;
  starts: number;
  /** `finished`: a callback has returned. `recorded`: `once` has resolved somewhere. */
  progress?: 'finished' | 'recorded';
}

async function runOnce(application: Application, job: Job): Promise<void> {
  const { client, signal, run, name } = application;
  const details = `${name} in run ${job.id}`;
  let hasFinished = false;
  const work = async (turn: Turn): Promise<void> => {
    job.starts += 1;
    run.check('a job starts at most `attempts` times', job.starts <= MAX_ATTEMPTS, details);
    run.check(
      'a completed job does not run again',
      job.progress !== 'recorded' || turn.signal.aborted,
      details,
    );
    await job.holders.hold(application, turn);
    hasFinished = true;
    job.progress ??= 'finished';
  };
  const isMine = await client.once('job', job.id, work, { ttl: TTL_SECONDS, attempts: MAX_ATTEMPTS, signal });
  run.check('once resolves only when the job is complete', job.progress !== undefined, details);
  run.check('once tells an instance whether it ran the job', isMine === hasFinished, details);
  job.progress = 'recorded';
}

/** Has one key whose lease is renewed, and one whose lease is not. */
async function holdLease(application: Application): Promise<void> {
  const { client, run } = application;
  const key = `/leased/${application.uniqueValue()}`;
  const earliestExpiry = run.now + (TTL_SECONDS * 1_000) / (1 + MAX_DRIFT);
  await client.set(`${key}/ttl`, '', { ttl: TTL_SECONDS });
  const lease = await client.lease(TTL_SECONDS);
  try {
    await client.set(key, '', { lease: lease.id });
    await application.idle(1_000, lease.lost);
    const [renewed, unrenewed] = await client.getMany([key, `${key}/ttl`]);
    run.check('a lease is lost before it expires', renewed.value !== null || !lease.isHeld, key);
    run.check(
      'a lease does not expire before its TTL',
      unrenewed.value !== null || run.now >= earliestExpiry,
      key,
    );
  } finally {
    await lease.revoke();
  }
  run.check('the keys of a revoked lease are removed', (await client.get(key)).value === null, key);
}

async function register(application: Application): Promise<void> {
  const { client, signal, run, name } = application;
  const instance = { id: application.uniqueValue(), address: name };
  const registration = await client.register('web', instance, { ttl: TTL_SECONDS, signal });
  try {
    await application.idle(500);
    let hasChanged = !registration.isThere;
    registration.onChange(() => {
      hasChanged = true;
    });
    const { value } = await client.get(registration.key);
    const isKept = value !== null || hasChanged || !registration.isThere;
    run.check('an instance stays registered until it withdraws or its lease expires', isKept, instance.id);
  } finally {
    await registration.withdraw();
  }
}
