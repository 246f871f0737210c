/* One revision may change a layer and its base. Undoing only the layer's half gives values that nobody has deployed. */

import { isBaseKey, layerOfBaseKey } from '../../config/document/base.ts';
import { directoriesOf } from '../../config/document/outline.ts';
import type { Finding } from '../../config/engine/findings.ts';
import { findChangedInheritance } from '../../config/engine/plan.ts';
import { mayHoldCiphertext } from '../../config/engine/secrets.ts';
import type { Identity } from '../age/identity.ts';
import type { ClientContext } from '../context/context.ts';
import { changePages } from '../keys/history.ts';
import { isSelected } from '../keys/key-selection.ts';
import { type KeyState, readPastState } from '../keys/key-state.ts';
import type { CallOptions } from '../options.ts';
import { followBases, ignoreUnreadable, type KeyedVersion, readLayer, readOuterBaseKeys } from './bases.ts';
import type { ReviewablePlan } from './change-plan.ts';
import { byKey, loadPolicies, withoutReencryptions } from './target.ts';

export interface Rollback {
  readonly present: KeyState;
  readonly pastRev: number;
  readonly plan: ReviewablePlan;
  /** With it, a secret that was only encrypted again is no difference. */
  readonly identity: Identity | undefined;
}

/** Finds the undone revisions that also changed what a restored layer would inherit, where that still differs. */
export async function findSplitDeployment(
  context: ClientContext,
  rollback: Rollback,
  options: CallOptions,
): Promise<Finding[]> {
  const { present, pastRev } = rollback;
  const { result, restored } = resultOf(rollback);
  // A prefix may be a section of a layer. A single key goes back without this check.
  if (typeof present.keys === 'string' && restored.size > 0 && ![...result.keys()].some(isBaseKey))
    for (const entry of await readOuterBaseKeys(context, present.keys, options)) result.set(entry.key, entry);
  const layers = [...result.keys()]
    .flatMap(key => layerOfBaseKey(key) ?? [])
    .filter(layer => [...restored].some(key => key.startsWith(layer)));
  if (layers.length === 0) return [];
  const bases = new OuterBases(context, rollback, result, options);
  const [now, then] = [await bases.readNow(), await bases.readThen()];
  const differing = findChangedInheritance(result, layers, then, now, key => isSelected(present.keys, key));
  if (differing.size === 0) return [];

  const undone = await revisionsOf(context, present.base, restored, pastRev, options);
  const shared = new Map<string, { readonly rev: number; readonly keys: string[] }>();
  for (const base of bases.prefixes) {
    const revisions = await revisionsOf(context, base, differing, pastRev, options).catch(ignoreUnreadable);
    const [rev, keys] = [...(revisions ?? [])].find(([rev]) => undone.has(rev)) ?? [];
    if (rev !== undefined && keys !== undefined) shared.set(base, { rev, keys });
  }
  const [first] = shared.values();
  if (first === undefined) return [];
  const common = directoriesOf(present.base).findLast(directory =>
    [...shared.keys()].every(base => base.startsWith(directory)),
  );
  return [
    {
      code: 'deployment-split',
      ...first,
      prefix: present.base,
      pastRev,
      // The rollback of `/` would undo the changes of every other application.
      ...(common === undefined || common === '/' ? { bases: [...shared.keys()].reverse() } : { common }),
      hasSecret: [...differing].some(key => mayHoldCiphertext(now.get(key)?.value)),
    },
  ];
}

/** The selected keys as they would be, and those of them that go back. */
function resultOf({ present: { base, entries }, plan }: Rollback): {
  readonly result: Map<string, KeyedVersion>;
  readonly restored: Set<string>;
} {
  const result = new Map<string, KeyedVersion>(byKey(entries.values()));
  const restored = new Set<string>();
  for (const { path, key = base + path, after } of plan.differences) {
    if (after === null) result.delete(key);
    else result.set(key, { key, value: after });
    restored.add(key);
  }
  return { result, restored };
}

/** The bases that the rollback leaves as they are. One whose past cannot be read counts as unchanged. */
class OuterBases {
  readonly #context: ClientContext;
  readonly #rollback: Rollback;
  readonly #result: readonly KeyedVersion[];
  readonly #options: CallOptions;
  readonly #states = new Map<string, KeyState | undefined>();

  constructor(
    context: ClientContext,
    rollback: Rollback,
    result: ReadonlyMap<string, KeyedVersion>,
    options: CallOptions,
  ) {
    this.#context = context;
    this.#rollback = rollback;
    this.#result = [...result.values()];
    this.#options = options;
  }

  /** Those that were read, nearest first. */
  get prefixes(): string[] {
    return [...this.#states].flatMap(([prefix, state]) => (state === undefined ? [] : prefix));
  }

  readNow(): Promise<Map<string, KeyedVersion>> {
    return this.#follow(async state => state.entries.values());
  }

  readThen(): Promise<Map<string, KeyedVersion>> {
    const context = this.#context;
    const { pastRev, identity } = this.#rollback;
    return this.#follow(async state => {
      const past = await readPastState(context, state, pastRev, this.#options).catch(ignoreUnreadable);
      const entries = byKey(state.entries.values());
      const policies = identity === undefined ? [] : await loadPolicies(context, this.#options);
      const target = { base: state.base, entries, policies };
      const values = await withoutReencryptions(target, byKey((past ?? state).entries.values()), identity);
      // A base key that was written since then only records a base that readers had to name before.
      const baseKeys = [...entries.values()].filter(({ key }) => isBaseKey(key));
      return [...baseKeys, ...Array.from(values, ([key, { value }]) => ({ key, value }))];
    });
  }

  #follow(
    entriesOf: (state: KeyState) => Promise<Iterable<KeyedVersion>>,
  ): Promise<Map<string, KeyedVersion>> {
    const { present } = this.#rollback;
    const isAbsolute = (prefix: string) => this.#context.canonicalKey(prefix) === prefix;
    return followBases(this.#result, async base => {
      // A path that leaves a namespace loses its leading slash, and would name a section inside it.
      if (isAbsolute(present.base) && !isAbsolute(base)) return [];
      if (isSelected(present.keys, base)) return this.#result.filter(({ key }) => key.startsWith(base));
      if (!this.#states.has(base))
        this.#states.set(base, await readLayer(this.#context, base, this.#options));
      const state = this.#states.get(base);
      return state === undefined ? [] : entriesOf(state);
    });
  }
}

/** The revisions after `pastRev` that changed some of these keys, with those keys. */
async function revisionsOf(
  context: ClientContext,
  prefix: string,
  keys: ReadonlySet<string>,
  pastRev: number,
  options: CallOptions,
): Promise<Map<number, string[]>> {
  const revisions = new Map<number, string[]>();
  for await (const { changes } of changePages(context, { prefix }, { ...options, from: pastRev + 1 }))
    for (const change of changes)
      if (change.type !== 'access' && keys.has(change.key))
        revisions.set(change.rev, [...(revisions.get(change.rev) ?? []), change.key]);
  return revisions;
}
