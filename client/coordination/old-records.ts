/*
 * Prunes the records of finished runs that had no `keep`. They cannot simply expire, or an old migration would run
 * again.
 */
import type { Clock } from '../../src/ports/clock.ts';
import { prefixEnd } from '../../src/wire/key-order.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { ClientContext } from '../context/context.ts';
import { ClientError } from '../errors.ts';
import type { CallOptions, TxnOp } from '../options.ts';
import { DEFAULT_KEEP_SECONDS, finishTimeOf, recordPrefixOf } from './run-record.ts';

/** A record stays until its job has this many newer ones, and until it is `DEFAULT_KEEP_SECONDS` old. */
export const MIN_KEPT_RECORDS = 10_000;
/**
 * Pruning lists all records of a job, so it happens at random, just often enough that a run lists this many records on
 * average.
 */
const LISTED_RECORDS_PER_RUN = 100;

interface Context extends Pick<ClientContext, 'request' | 'random'> {
  readonly clock: Pick<Clock, 'date'>;
}

interface FinishedRecord {
  readonly key: string;
  readonly mod: number;
  readonly time: number;
}

/** Called after each finished run. A failed request is ignored, since a later run will prune the records. */
export async function pruneSometimes(
  context: Context,
  name: string,
  id: string,
  options: CallOptions,
): Promise<void> {
  const draw = context.random();
  const isDueWith = (count: number): boolean => draw * count < LISTED_RECORDS_PER_RUN;
  if (!isDueWith(MIN_KEPT_RECORDS)) return;
  const key = recordPrefixOf(name);
  try {
    const { count } = await context.request('range', { key, to: prefixEnd(key), only: 'count' }, options);
    if (count > MIN_KEPT_RECORDS && isDueWith(count)) await prune(context, name, id, options);
  } catch (error) {
    if (!(error instanceof ClientError) && !options.signal?.aborted) throw error;
  }
}

async function prune(context: Context, name: string, id: string, options: CallOptions): Promise<void> {
  const records = await Array.fromAsync(listFinished(context, name, id, options));
  const cutoff = context.clock.date() - DEFAULT_KEEP_SECONDS * 1_000;
  const removals = records
    .sort((a, b) => b.time - a.time || b.mod - a.mod)
    .slice(MIN_KEPT_RECORDS)
    .filter(({ time }) => time <= cutoff)
    .map(({ key, mod }): TxnOp => ({ op: 'remove', key, if: { mod } }));
  for (let start = 0; start < removals.length; start += LIMITS.operations)
    await context.request('txn', { then: removals.slice(start, start + LIMITS.operations) }, options);
}

async function* listFinished(
  context: Context,
  name: string,
  id: string,
  options: CallOptions,
): AsyncGenerator<FinishedRecord> {
  // With this depth, the records of a nested job such as `name/other` collapse into one entry.
  const fields = { prefix: recordPrefixOf(name), values: true, depth: id.split('/').length };
  let after: string | undefined;
  do {
    const page = await context.request('list', { ...fields, after }, options);
    for (const { key, value, mod } of page.entries ?? []) {
      const time = finishTimeOf(name, value ?? '');
      if (time !== undefined) yield { key, mod, time };
    }
    after = page.next ?? undefined;
  } while (after !== undefined);
}
