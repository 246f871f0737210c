import { ClientError, type Turn } from '../../client/client.ts';
import { sleep } from '../../src/ports/clock.ts';
import type { Application, Workload } from './application.ts';
import { Holders } from './holders.ts';
import { MAX_DRIFT, TTL_SECONDS } from './run.ts';

/** The prefixes of the keys that must not outlive their applications. */
export const LEASED_PREFIXES = ['/locks/', '/elections/', '/services/', '/leased/', '/etcd-lock/'];

/** A lease expires within about two seconds after its TTL. */
export const EXPIRY_MARGIN_MS = 3_000;

const MAX_ATTEMPTS = 2;
const KEEP_SECONDS = 1;
/** Longer than any simulation. */
const JOB_KEEP_SECONDS = 86_400;
/** Applications that call `once` within the same period use the same run id. */
const JOB_PERIOD_MS = 1_500;

/** Elections, run-once jobs, leases and registrations (docs/guides/coordination.md). */
export function coordinationWorkloads(): Record<string, Workload> {
  const leaders = new Holders('/elections/election/');
  const jobs = new Map<string, Job>();
  return {
    async lead(application, signal) {
      const { client, run, name } = application;
      const work = async (turn: Turn): Promise<void> => {
        const leader = await client.leader('election');
        const isSeen = leader?.value === name || turn.signal.aborted;
        run.check('every client sees the leader', isSeen, `${name} leads, but sees ${leader?.value}`);
        await leaders.hold(application, turn);
        application.throwSometimes();
      };
      await checkTurns(application, signal, 'lead', work, checked =>
        client.lead('election', name, checked, { ttl: TTL_SECONDS, signal }),
      );
    },
    once(application, signal) {
      const id = String(Math.floor(application.run.now / JOB_PERIOD_MS));
      const job = jobs.getOrInsertComputed(id, () => ({
        id,
        holders: new Holders(`/locks/once/job/${id}/`),
        starts: 0,
        stops: 0,
        callers: [],
      }));
      return runOnce(application, signal, job);
    },
    keep: repeatJob,
    lease: holdLease,
    register,
  };
}

type Work = (turn: Turn) => Promise<void>;

/** Checks what `lead` and `once` have in common: the signal of the callback, and the reasons for which they reject. */
async function checkTurns<T>(
  application: Application,
  signal: AbortSignal,
  op: 'lead' | 'once',
  work: Work,
  call: (work: Work) => Promise<T>,
): Promise<T> {
  const { run, closing } = application;
  const details = `${application.name} in ${op}`;
  let hasStarted = false;
  let hasEnded = false;
  /** What the callback has thrown last. It is final if the callback still had its turn. */
  let thrown: { error: unknown; isFinal: boolean } | undefined;
  const checkFinal = (error?: unknown): void =>
    run.check(
      'a call rejects with the error of its callback',
      !thrown?.isFinal || error === thrown.error,
      details,
    );
  const checked: Work = async turn => {
    checkFinal();
    hasStarted = true;
    try {
      await application.runCallback(() => work(turn));
    } catch (error) {
      thrown = { error, isFinal: !turn.signal.aborted };
      throw error;
    } finally {
      const isTold = turn.signal.aborted || !(signal.aborted || closing.aborted);
      run.check("a callback's signal fires with the caller's, and on close", isTold, details);
    }
  };
  // `once` finishes the requests for its record first.
  const stopChecking = application.expectEndOnAbort(signal, () => hasEnded || hasStarted || op === 'once');
  try {
    const result = await call(checked);
    checkFinal();
    return result;
  } catch (error) {
    checkFinal(error);
    if (error === thrown?.error || signal.aborted) throw error;
    if (closing.aborted)
      run.check('lead resolves when the client closes', op !== 'lead', `${details}: ${error}`);
    else run.check('lead and once outlast an outage', !(error as ClientError).retry, `${details}: ${error}`);
    throw error;
  } finally {
    hasEnded = true;
    stopChecking();
  }
}

interface Job {
  readonly id: string;
  readonly holders: Holders;
  starts: number;
  /** The starts that the caller's signal or `close` has stopped. They need not count as attempts. */
  stops: number;
  /** Whether each caller has had a fault, which can use up an attempt before the callback starts. */
  readonly callers: (() => boolean)[];
  /** `finished`: a callback has returned. `recorded`: `once` has resolved somewhere. */
  progress?: 'finished' | 'recorded';
}

async function runOnce(application: Application, signal: AbortSignal, job: Job): Promise<void> {
  const { client, run, name, closing } = application;
  job.callers.push(application.trackFaults());
  const details = `${name} in run ${job.id}`;
  let hasFinished = false;
  const work = async (turn: Turn): Promise<void> => {
    job.starts += 1;
    run.check('a job starts at most `attempts` times', job.starts - job.stops <= MAX_ATTEMPTS, details);
    run.check(
      'a completed job does not run again',
      job.progress !== 'recorded' || turn.signal.aborted,
      details,
    );
    await job.holders.hold(application, turn).finally(() => {
      if (signal.aborted || closing.aborted) job.stops += 1;
    });
    application.throwSometimes();
    hasFinished = true;
    job.progress ??= 'finished';
  };
  const options = { ttl: TTL_SECONDS, attempts: MAX_ATTEMPTS, keep: JOB_KEEP_SECONDS, signal };
  const call = (checked: Work) => client.once('job', job.id, checked, options);
  const isMine = await checkTurns(application, signal, 'once', work, call).catch(error => {
    const isExhausted = job.starts >= MAX_ATTEMPTS || job.callers.some(hadFault => hadFault());
    if (error instanceof ClientError && error.code === 'CONFLICT')
      run.check('a job that fails is tried `attempts` times', isExhausted, details);
    throw error;
  });
  run.check('once resolves only when the job is complete', job.progress !== undefined, details);
  run.check('once tells an instance whether it ran the job', isMine === hasFinished, details);
  job.progress = 'recorded';
}

/** Calls `once` again shortly before its record may expire, or after it must have. */
async function repeatJob(application: Application): Promise<void> {
  const { client, run, host } = application;
  const [id, hadFault, keepMs] = [application.uniqueValue(), application.trackFaults(), KEEP_SECONDS * 1_000];
  const times: number[] = [];
  const call = () =>
    client.once('kept', id, () => times.push(run.now), { ttl: TTL_SECONDS, keep: KEEP_SECONDS });
  await call();
  const isLate = run.rng.chance(0.3);
  await sleep(host.clock, isLate ? keepMs + EXPIRY_MARGIN_MS : keepMs * 0.8);
  const hasRunAgain = await call();
  const [first = 0, second = Number.POSITIVE_INFINITY] = times;
  run.check('a completed job is recorded for `keep` seconds', second - first >= keepMs / (1 + MAX_DRIFT), id);
  run.check('the record of a job expires after `keep` seconds', hasRunAgain || !isLate || hadFault(), id);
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

async function register(application: Application, signal: AbortSignal): Promise<void> {
  const { client, run, name } = application;
  const hadFault = application.trackFaults();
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
  const { value } = await client.get(registration.key);
  run.check('a withdrawn instance is removed', value === null || hadFault(), instance.id);
}
