import { checkLinearizable, groupByKey } from '../../sim/checks/linearizability.ts';
import type { Reply } from '../shared/line-client.ts';
import { INSERTED_PREFIX } from './clients.ts';
import type { History, RevisionObservation } from './history.ts';
import { GARBLED, type LineRequest } from './node-connection.ts';
import type { Verdicts } from './verdicts.ts';

/** The events that a watcher received, by revision and key. */
export interface WatchRecord {
  readonly name: string;
  readonly events: ReadonlyMap<
    number,
    ReadonlyMap<string, { readonly type: string; readonly value: unknown }>
  >;
  /** The revisions that the watcher covered: `after` is exclusive, and `last` is inclusive. */
  readonly range: readonly [after: number, last: number];
}

/** The search limit for each key. The check fails if it is reached. */
const MAX_LINEARIZABILITY_STEPS = 3_000_000;

/** Codes that prove a bug: an internal error, or a valid request that was rejected as invalid. */
const BUG_CODES = ['INTERNAL', 'BAD_JSON', 'BAD_ENCODING', 'BAD_REQUEST', 'UNKNOWN_OP', 'no code', GARBLED];

/** Whether a node without bugs may answer a valid request with this code. */
export function isExpectedCode(code: string | undefined): boolean {
  return code !== undefined && !BUG_CODES.includes(code);
}

/** Checks that the faults of the run can explain every error. */
export function checkOutcomes({ outcomes }: History, verdicts: Verdicts): void {
  for (const [name, count] of Object.entries(outcomes)) {
    const code = name.slice(name.indexOf(' ') + 1);
    verdicts.check('every error is explained by a fault', isExpectedCode(code), `${name}, ${count} times`);
  }
}

export function checkHistory(history: History, verdicts: Verdicts): void {
  for (const operations of groupByKey(history.operations).values()) {
    const verdict = checkLinearizable(operations, { steps: MAX_LINEARIZABILITY_STEPS });
    verdicts.check(
      'the history of each key is linearizable',
      verdict.ok,
      verdict.ok ? '' : verdict.explanation,
    );
  }
}

/**
 * Checks the order of the revisions over all keys. Each write has its own revision, which is higher than every revision that
 * a client saw before the write began. No read shows a lower revision than a client saw before.
 */
export function checkRevisions(history: History, verdicts: Verdicts): void {
  const byReturn = [...history.observations].sort((a, b) => a.returned - b.returned);
  const writesByRev = new Map<number, RevisionObservation>();
  let index = 0;
  let highest: RevisionObservation | undefined;
  for (const observation of [...history.observations].sort((a, b) => a.invoked - b.invoked)) {
    for (
      let next = byReturn[index];
      next !== undefined && next.returned < observation.invoked;
      next = byReturn[index]
    ) {
      if (next.rev > (highest?.rev ?? 0)) highest = next;
      index += 1;
    }
    const highestSeenRev = highest?.rev ?? 0;
    const isInOrder =
      observation.kind === 'change' ? observation.rev > highestSeenRev : observation.rev >= highestSeenRev;
    const message = `${observation.source}: revision ${observation.rev} after ${highestSeenRev} (${highest?.source})`;
    verdicts.check('revisions grow in real time', isInOrder, message);
    if (observation.kind === 'read') continue;
    const duplicate = writesByRev.get(observation.rev);
    const duplicateMessage = `${observation.source} and ${duplicate?.source} both have revision ${observation.rev}`;
    verdicts.check('every write has a unique revision', duplicate === undefined, duplicateMessage);
    writesByRev.set(observation.rev, observation);
  }
}

/** Checks that a watcher received all writes that were acknowledged while it watched, and none that were rejected. */
export function checkWatchEvents(history: History, verdicts: Verdicts, watcher: WatchRecord): void {
  const { name, events, range } = watcher;
  const [after, last] = range;
  const expectEvent = (key: string, value: string, mod: number) => {
    if (mod <= after || mod > last) return;
    const found = events.get(mod)?.get(key);
    const message = `${name} received ${JSON.stringify(found ?? null)} for ${key} at revision ${mod}`;
    const isDelivered = found?.type === 'set' && found.value === value;
    verdicts.check('a watch receives every acknowledged write', isDelivered, message);
  };
  for (const { key, action, result } of history.operations) {
    if (action.op === 'set' && result.kind === 'ok') expectEvent(key, action.value, result.mod ?? 0);
  }
  const rejected = new Set<string>();
  for (const { key, value, outcome, mod } of history.insertions) {
    if (outcome === 'done') expectEvent(key, value, mod);
    else if (outcome === 'failed') rejected.add(key);
  }
  for (const [rev, changes] of events) {
    const unexpectedKey = [...changes.keys()].find(key => rejected.has(key));
    const message = `${name} received ${unexpectedKey} at revision ${rev}, but that write was rejected`;
    verdicts.check('a watch receives no rejected write', unexpectedKey === undefined, message);
  }
}

/** Checks that two watchers received equal events for the revisions that both have seen. */
export function checkAgreement(a: WatchRecord, b: WatchRecord, verdicts: Verdicts): void {
  for (const [rev, changes] of a.events) {
    const others = b.events.get(rev);
    if (others === undefined) continue;
    const [expected, otherEvents] = [changes, others].map(revisionEvents =>
      JSON.stringify([...revisionEvents]),
    );
    const message = `at revision ${rev}, ${a.name} received ${expected}, and ${b.name} received ${otherEvents}`;
    verdicts.check('watches at different nodes receive the same', expected === otherEvents, message);
  }
}

/** Checks that a node has every acknowledged write unaltered, and no rejected one. */
export async function checkInsertions(
  history: History,
  verdicts: Verdicts,
  node: string,
  send: (request: LineRequest) => Promise<Reply | undefined>,
): Promise<void> {
  const found = new Map<string, { value: string; mod: number; version: number }>();
  for (let after: string | null = ''; after !== null;) {
    const page = await send({
      op: 'list',
      prefix: INSERTED_PREFIX,
      values: true,
      limit: 10_000,
      ...(after === '' ? {} : { after }),
    });
    const isReadOk = verdicts.check(
      'the store can be read at the end',
      page?.ok === true,
      `${node}: ${JSON.stringify(page)}`,
    );
    if (!isReadOk || page === undefined) return;
    for (const entry of page.entries) found.set(entry.key, entry);
    after = page.next as string | null;
  }
  for (const { key, value, outcome, mod } of history.insertions) {
    const entry = found.get(key);
    if (outcome === 'done') {
      const isPresent = entry?.value === value && entry.mod === mod && entry.version === 1;
      const message = `${key} was acknowledged at revision ${mod}, but ${node} has ${JSON.stringify(entry ?? null)}`;
      verdicts.check('every acknowledged write is present', isPresent, message);
    } else if (outcome === 'failed') {
      verdicts.check(
        'no rejected write is present',
        entry === undefined,
        `${node} has ${key} at revision ${entry?.mod}`,
      );
    }
    found.delete(key);
  }
  const [unexpectedKey] = found.keys();
  verdicts.check(
    'every key was written by a client',
    unexpectedKey === undefined,
    `${unexpectedKey} at ${node}`,
  );
}

/** The state that all nodes agree on: the hash of the store, the index of the last applied entry, and the term. */
export interface AgreedState {
  readonly hash: string;
  readonly applied: number;
  readonly term: number;
}

/**
 * Checks that restarting all nodes did not change their state. If there is exactly one new term and one new entry, that entry
 * is the leader's no-op, and the hash must be unchanged. Otherwise other entries, such as lease time entries, may have changed
 * the hash, because a term can also pass without a leader and without a no-op.
 */
export function checkRestart(before: AgreedState, after: AgreedState, verdicts: Verdicts): void {
  if (after.term !== before.term + 1 || after.applied !== before.applied + 1) return;
  const message = `${before.hash} was the hash, now it is ${after.hash}`;
  verdicts.check('a restart changes nothing', before.hash === after.hash, message);
}
