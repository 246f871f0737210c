import { setTimeout as pause } from 'node:timers/promises';
import type { Action, Condition } from '../../sim/checks/register.ts';
import type { Rng } from '../../sim/core/rng.ts';
import type { AvailabilityMonitor } from './availability.ts';
import { FailoverConnection, runInLoop, type WorkloadClient } from './failover-connection.ts';
import { type History, isOutcomeKnown, resultOf } from './history.ts';
import type { ContendedKeys } from './keys.ts';
import { isOk } from './node-connection.ts';
import type { Verdicts } from './verdicts.ts';

export interface ClientOptions {
  readonly name: string;
  readonly addresses: () => readonly string[];
  readonly rng: Rng;
  readonly keys: ContendedKeys;
  readonly history: History;
  readonly availability: AvailabilityMonitor;
  readonly verdicts: Verdicts;
}

const REQUEST_TIMEOUTS_MS = [500, 1_000, 2_000, 3_000];
/** The number of concurrent writes of each inserting client. */
const INSERT_CONCURRENCY = 4;
const MAX_THINK_TIME_MS = 12;
export const INSERTED_PREFIX = '/inserted/';

/** Reads and writes keys that other clients use concurrently, one operation at a time. */
export function contender(options: ClientOptions): WorkloadClient {
  const { name, rng, keys, history, availability } = options;
  const connection = new FailoverConnection(options.addresses, rng);
  /** The last mod revision that this client saw for each key, for use in conditions. */
  const mods = new Map<string, number>();
  let count = 0;
  const step = async () => {
    await pause(rng.below(MAX_THINK_TIME_MS));
    const slot = keys.acquire(rng);
    if (slot === undefined) return;
    const { key, done } = slot;
    count += 1;
    const action = randomAction(rng, `${name}.${count}`, mods.get(key) ?? 0);
    const invoked = history.now();
    const reply = await connection.request({ ...action, key, timeout: rng.pick(REQUEST_TIMEOUTS_MS) });
    const result = resultOf(action, reply);
    history.operations.push({ key, client: name, action, invoked, returned: history.now(), result });
    history.countOutcome(action.op, reply);
    if (action.op === 'get') history.observeRevision('read', invoked, reply, `${name} gets ${key}`);
    if (action.op === 'set') history.observeRevision('change', invoked, reply, `${name} sets ${key}`);
    if (action.op !== 'get' && result.kind === 'ok') availability.recordWrite();
    if ('mod' in result && result.mod !== undefined) mods.set(key, result.mod);
    done(action.op === 'get' || isOutcomeKnown(reply));
  };
  return runInLoop(step, connection);
}

function randomAction(rng: Rng, value: string, mod: number): Action {
  const roll = rng.next();
  if (roll < 0.4) return { op: 'get' };
  const condition: { if?: Condition } = rng.chance(0.35)
    ? { if: rng.chance(0.8) ? { mod } : { absent: true } }
    : {};
  if (roll > 0.92) return { op: 'remove', ...condition };
  return { op: 'set', value, ...condition };
}

/** Writes keys that no other client writes, several at a time, and records their outcomes. */
export function inserter(options: ClientOptions): WorkloadClient {
  const { name, rng, history, availability } = options;
  const connection = new FailoverConnection(options.addresses, rng);
  let count = 0;
  const step = async () => {
    await pause(rng.below(MAX_THINK_TIME_MS));
    count += 1;
    const key = `${INSERTED_PREFIX}${name}/${String(count).padStart(7, '0')}`;
    const padding = rng.chance(0.02) ? rng.below(20_000) : rng.below(100);
    const value = `${name}.${count} ${'x'.repeat(padding)}`;
    const invoked = history.now();
    const reply = await connection.request({ op: 'set', key, value, timeout: rng.pick(REQUEST_TIMEOUTS_MS) });
    const isAcknowledged = isOk(reply);
    const outcome = isAcknowledged ? 'done' : isOutcomeKnown(reply) ? 'failed' : 'unknown';
    const mod = isAcknowledged ? Number(reply.mod) : 0;
    history.insertions.push({ key, value, outcome, mod, invoked, returned: history.now() });
    history.countOutcome('insert', reply);
    history.observeRevision('change', invoked, reply, `${name} inserts ${key}`);
    if (isAcknowledged) availability.recordWrite();
  };
  return runInLoop(step, connection, INSERT_CONCURRENCY);
}

/** Transactions in one bulk write, keys in each transaction, and the pause between bulk writes. */
const TXNS_PER_BULK = 40;
const KEYS_PER_TXN = 100;
const MAX_BULK_PAUSE_MS = 3_000;

/** Sets thousands of keys, and removes all of them in one operation. */
export function bulkRemover({ name, addresses, rng, history, verdicts }: ClientOptions): WorkloadClient {
  const connection = new FailoverConnection(addresses, rng);
  let count = 0;
  const step = async () => {
    count += 1;
    const prefix = `/mass/${name}/${count}/`;
    let areOutcomesKnown = true;
    for (let txn = 0; txn < TXNS_PER_BULK; txn += 1) {
      const sets = Array.from({ length: KEYS_PER_TXN }, (_, index) => ({
        op: 'set',
        key: `${prefix}${txn}/${index}`,
        value: '',
      }));
      const reply = await connection.request({ op: 'txn', then: sets, timeout: 3_000 });
      history.countOutcome('mass', reply);
      areOutcomesKnown &&= isOutcomeKnown(reply);
    }
    const removal = await connection.request({ op: 'remove', prefix, timeout: 10_000 });
    history.countOutcome('mass-remove', removal);
    const remaining = await connection.request({ op: 'list', prefix, limit: 1 });
    // A transaction with an unknown outcome may be applied after the removal.
    if (areOutcomesKnown && isOk(removal) && isOk(remaining))
      verdicts.check(
        'a removal takes every key',
        remaining.keys.length === 0,
        `${prefix}: ${remaining.keys[0]}`,
      );
    await pause(rng.below(MAX_BULK_PAUSE_MS));
  };
  return runInLoop(step, connection);
}
