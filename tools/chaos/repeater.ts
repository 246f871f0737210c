import { setTimeout as pause } from 'node:timers/promises';
import { type ClientOptions, INSERTED_PREFIX } from './clients.ts';
import { FailoverConnection, runInLoop, type WorkloadClient } from './failover-connection.ts';
import { isOutcomeKnown } from './history.ts';
import { isOk, type LineRequest, type RequestOutcome } from './node-connection.ts';

const RETRY_TIMEOUT_MS = 60_000;
const MAX_THINK_TIME_MS = 30;
const REQUEST_TIMEOUT_MS = 1_000;
/** How many recent acknowledged writes may be retried. */
const MAX_REPEATABLE_WRITES = 200;

/**
 * Sends writes in a session, and retries each until it gets a reply. Sometimes it also retries a write that was
 * acknowledged long ago. The session must apply each write once, and return the original reply. The final checks detect a
 * key that was written twice, because its version is 2.
 */
export function repeater(options: ClientOptions): WorkloadClient {
  const { name, rng, history, availability, verdicts } = options;
  const connection = new FailoverConnection(options.addresses, rng);
  /** The writes that were answered, with their revisions. */
  const acknowledged: { line: LineRequest; mod: number }[] = [];
  let session: number | undefined;
  let seq = 0;
  let isStopping = () => false;

  /** Retries a request until it gets a final reply. At shutdown, gives up early if no attempt can have been applied. */
  const retryUntilReply = async (line: LineRequest): Promise<RequestOutcome> => {
    let mayHaveBeenApplied = false;
    for (const deadline = performance.now() + RETRY_TIMEOUT_MS; ;) {
      const reply = await connection.request(line);
      history.countOutcome(line.op === 'session' ? 'session' : 'once', reply);
      if (typeof reply !== 'string' && (reply.ok || reply.error?.retry !== true)) return reply;
      mayHaveBeenApplied ||= !isOutcomeKnown(reply);
      if (performance.now() > deadline || (isStopping() && !mayHaveBeenApplied))
        return mayHaveBeenApplied ? 'unknown' : 'unsent';
      await pause(rng.below(MAX_THINK_TIME_MS));
    }
  };

  const openSession = async () => {
    const reply = await retryUntilReply({ op: 'session', timeout: REQUEST_TIMEOUT_MS });
    if (isOk(reply)) session = Number(reply.session);
  };

  const insert = async () => {
    seq += 1;
    const key = `${INSERTED_PREFIX}${name}/${String(seq).padStart(7, '0')}`;
    const value = `${name}.${seq}`;
    const condition = rng.chance(0.5) ? { if: { absent: true } } : {};
    const line = { op: 'set', key, value, ...condition, session, seq, timeout: REQUEST_TIMEOUT_MS };
    const invoked = history.now();
    const reply = await retryUntilReply(line);
    const isAcknowledged = isOk(reply);
    // A conflict would mean that an earlier attempt was applied, and that the session failed to deduplicate the retry.
    const isExpected = isAcknowledged || typeof reply === 'string';
    verdicts.check(
      'a retried write is applied once',
      isExpected,
      `${JSON.stringify(line)}: ${JSON.stringify(reply)}`,
    );
    const mod = isAcknowledged ? Number(reply.mod) : 0;
    const outcome = isAcknowledged ? 'done' : reply === 'unsent' ? 'failed' : 'unknown';
    history.insertions.push({ key, value, outcome, mod, invoked, returned: history.now() });
    history.observeRevision('change', invoked, reply, `${name} inserts ${key}`);
    if (!isAcknowledged) return;
    availability.recordWrite();
    acknowledged.push({ line, mod });
    if (acknowledged.length > MAX_REPEATABLE_WRITES) acknowledged.shift();
  };

  const resendAcknowledgedWrite = async () => {
    const { line, mod } = rng.pick(acknowledged);
    const reply = await retryUntilReply(line);
    if (typeof reply === 'string') return;
    const message = `${JSON.stringify(line)}: ${mod} at first, then ${JSON.stringify(reply)}`;
    verdicts.check('a retried write gets its original reply', reply.ok && reply.mod === mod, message);
  };

  const step = async (isLoopStopping: () => boolean) => {
    isStopping = isLoopStopping;
    await pause(rng.below(MAX_THINK_TIME_MS));
    if (session === undefined) await openSession();
    else if (acknowledged.length > 0 && rng.chance(0.2)) await resendAcknowledgedWrite();
    else await insert();
  };
  return runInLoop(step, connection);
}
