/* Checks the documents that a write would change, if it were the next entry in the log. */
import { rangeOf } from '../../kv/key-range.ts';
import { type addedViolations, isInDocument } from '../../schema/document-validation.ts';
import type { Command } from '../../state/command-levels.ts';
import type { KeyEvent } from '../../state/history.ts';
import type { Policy } from '../../state/policies.ts';
import { keyViewOf } from '../../state/validate.ts';
import type { Work } from '../../state/work.ts';
import type { Violation } from '../../wire/policy-ops.ts';
import type { Lookahead } from './lookahead.ts';

/** What a write does to some documents. It leaves out the events of removed keys, of which there can be millions. */
interface Effect {
  readonly keys: readonly string[];
  readonly stored: readonly KeyEvent[];
}

interface Attempt {
  readonly effect: Effect;
  readonly violation: Violation | undefined;
  /** The number of keys in the documents, if the end of a lease could repair the violation. */
  readonly keyCount: number | undefined;
  /** False if other writes were proposed during the check. */
  readonly isFinal: boolean;
}

/** The first rule of a document that a command would newly break. */
export function* checkDocuments(
  lookahead: Lookahead,
  command: Command,
  policies: readonly Policy[],
  check: typeof addedViolations,
): Work<Violation | undefined> {
  /** A function of its own, so that the copies of the store are garbage before the next attempt makes new ones. */
  function* attempt(previous: Attempt | undefined): Work<Attempt> {
    const { before, after, events } = yield* lookahead.dryRun(command);
    const { lastIndex } = lookahead;
    const effect = effectOf(events, policies);
    if (effect.keys.length === 0) return { effect, violation: undefined, keyCount: undefined, isFinal: true };
    const countKeys = () => policies.reduce((sum, { prefix }) => sum + before.count(rangeOf({ prefix })), 0);
    // Entries that overtook this write can change its documents only by ending leases. That makes no valid write invalid,
    // unless the write now does something else, such as create a key that it would have overwritten.
    // But it can make room for a rejected write.
    const hasMoreRoom = previous?.keyCount !== undefined && countKeys() < previous.keyCount;
    if (previous !== undefined && !hasMoreRoom && haveSameEffect(effect, previous.effect))
      return { ...previous, isFinal: true };
    const change = { before: keyViewOf(before), after: keyViewOf(after), keys: effect.keys };
    let violation: Violation | undefined;
    for (const policy of policies) violation ??= (yield* check(policy, change, 1))[0];
    // Leased keys count only against a write that stores one.
    const storesLeased = effect.stored.some(({ entry }) => entry?.lease !== undefined);
    const keyCount = violation !== undefined && storesLeased ? countKeys() : undefined;
    return { effect, violation, keyCount, isFinal: lastIndex === lookahead.lastIndex };
  }

  let last = yield* attempt(undefined);
  while (!last.isFinal) last = yield* attempt(last);
  return last.violation;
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
