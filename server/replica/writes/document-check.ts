/* Checks the documents that a write would change, if it were the next entry in the log. */

import { type addedViolations, isInDocument } from '../../../config/schema/document-validation.ts';
import { rangeOf } from '../../../src/kv/key-range.ts';
import type { Violation } from '../../../src/wire/policy-ops.ts';
import type { Command } from '../../state/command-levels.ts';
import type { KeyEvent } from '../../state/history.ts';
import type { Policy } from '../../state/policies.ts';
import type { Store } from '../../state/store.ts';
import { keyViewOf } from '../../state/validate.ts';
import type { Work } from '../../state/work.ts';
import type { Lookahead } from './lookahead.ts';

/** What a write does to some documents. It leaves out the events of removed keys, of which there can be millions. */
interface Effect {
  readonly keys: readonly string[];
  readonly stored: readonly KeyEvent[];
}

interface Attempt {
  readonly effect: Effect;
  readonly violation: Violation | undefined;
  /** False if other entries were proposed meanwhile. */
  readonly isFinal: boolean;
  /** Unless final: how many keys the documents had. 0 if the write stores no leased key, so that none counts against it. */
  readonly keyCount?: number;
}

/** Leases may end all the time in a large registry, and must not keep a write from getting its verdict. */
const MAX_RECHECKS_FOR_ENDED_LEASES = 2;

/** The first rule of a document that a command would newly break. */
export function* checkDocuments(
  lookahead: Lookahead,
  command: Command,
  policies: readonly Policy[],
  check: typeof addedViolations,
): Work<Violation | undefined> {
  let rechecks = 0;

  /** A function of its own, so that the copies of the store are garbage before the next attempt makes new ones. */
  function* attempt(previous: Attempt | undefined): Work<Attempt> {
    const { lastIndex } = lookahead;
    const { before, after, events } = yield* lookahead.dryRun(command);
    const effect = effectOf(events, policies);
    if (effect.keys.length === 0) return { effect, violation: undefined, isFinal: true };
    const storesLeased = effect.stored.some(({ entry }) => entry?.lease !== undefined);
    const keyCount = () => (storesLeased ? countKeys(before, policies) : 0);
    // Entries that overtook this write can change its documents only by ending leases. That matters if the write now does
    // something else, such as create a key that it would have overwritten, or if the lost keys counted against it.
    if (previous !== undefined && haveSameEffect(effect, previous.effect)) {
      if (rechecks === MAX_RECHECKS_FOR_ENDED_LEASES || keyCount() === previous.keyCount)
        return { ...previous, isFinal: true };
      rechecks += 1;
    }
    const change = { before: keyViewOf(before), after: keyViewOf(after), keys: effect.keys };
    let violation: Violation | undefined;
    for (const policy of policies) violation ??= (yield* check(policy, change, 1))[0];
    if (lastIndex === lookahead.lastIndex) return { effect, violation, isFinal: true };
    return { effect, violation, keyCount: keyCount(), isFinal: false };
  }

  let last = yield* attempt(undefined);
  while (!last.isFinal) last = yield* attempt(last);
  return last.violation;
}

function countKeys(store: Store, policies: readonly Policy[]): number {
  return policies.reduce((sum, { prefix }) => sum + store.count(rangeOf({ prefix })), 0);
}

function effectOf(events: readonly KeyEvent[], policies: readonly Policy[]): Effect {
  const isInDocuments = (key: string) => policies.some(policy => isInDocument(policy, key));
  // The list is filtered in place, since one that grows by appending briefly takes more than twice its size.
  const keys = events.map(({ key }) => key);
  let count = 0;
  for (const key of keys) {
    if (!isInDocuments(key)) continue;
    keys[count] = key;
    count += 1;
  }
  keys.length = count;
  return { keys, stored: events.filter(({ key, entry }) => entry !== undefined && isInDocuments(key)) };
}

function haveSameEffect(first: Effect, second: Effect): boolean {
  const isSameEvent = ({ key, entry }: KeyEvent, other: KeyEvent | undefined) => {
    const isLeasedAlike = (entry?.lease === undefined) === (other?.entry?.lease === undefined);
    const isCreatedAlike = (entry?.version === 1) === (other?.entry?.version === 1);
    return key === other?.key && entry?.value === other.entry?.value && isLeasedAlike && isCreatedAlike;
  };
  return (
    first.keys.length === second.keys.length &&
    first.stored.length === second.stored.length &&
    first.keys.every((key, index) => key === second.keys[index]) &&
    first.stored.every((event, index) => isSameEvent(event, second.stored[index]))
  );
}
