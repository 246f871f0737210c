import { isBaseKey } from '../../../config/document/base.ts';
import type { PlanPolicy, Version } from '../../../config/engine/plan.ts';
import type { Identity } from '../../age/identity.ts';
import { readBases, readOuterBaseKeys } from '../../config/bases.ts';
import { changePlanOf, type PlanWithFindings } from '../../config/change-plan.ts';
import {
  contextOfClient,
  type IdentityOption,
  identityFrom,
  loadPolicies,
  targetOf,
} from '../../config/target.ts';
import { readState } from '../../keys/key-state.ts';
import type { Entry } from '../../results.ts';

export interface EditedValue {
  readonly entry: Entry;
  /** What the editor shows. */
  readonly text: string;
}

export interface EditedDocument {
  /** The stored texts as the editor has shown them, by path. */
  readonly texts: ReadonlyMap<string, string>;
  /** Plans to replace `texts` by `values`. The paths in `masked` keep their values. */
  plan(values: ReadonlyMap<string, string>, masked: ReadonlySet<string>): Promise<PlanWithFindings>;
}

export async function loadValue(
  client: object,
  key: string,
  options: IdentityOption = {},
): Promise<EditedValue> {
  const context = contextOfClient(client);
  const identity = identityFrom(context, options);
  const [entry, policies] = await Promise.all([
    context.request('get', { key }),
    identity ? loadPolicies(context) : [],
  ]);
  const { plain, value } = await decrypted(identity, policies, key, entry);
  return { entry: { ...entry, key }, text: plain ?? value ?? '' };
}

/** The keys with a lease, the bases, and the paths that a document has no name for, are left alone. */
export async function loadDocument(
  client: object,
  prefix: string,
  hasName: (path: string) => boolean,
  options: IdentityOption = {},
): Promise<EditedDocument> {
  const context = contextOfClient(client);
  const identity = identityFrom(context, options);
  const state = await readState(context, { keys: prefix, base: prefix }, {});
  const [target, outer] = await Promise.all([
    targetOf(context, state, {}),
    readOuterBaseKeys(context, prefix, {}),
  ]);
  const baseEntries = await readBases(context, [...outer, ...state.entries.values()]);
  const entries = new Map(target.entries);
  const texts = new Map<string, string>();
  for (const [path, entry] of state.entries) {
    if (entry.lease !== undefined || !hasName(path) || isBaseKey(entry.key)) continue;
    const stored = await decrypted(identity, target.policies, prefix + path, entry);
    entries.set(prefix + path, stored);
    texts.set(path, stored.plain ?? stored.value ?? '');
  }
  const ofPath = (test: (path: string) => boolean) => (key: string) =>
    key.startsWith(prefix) && test(key.slice(prefix.length));
  return {
    texts,
    plan(values, masked) {
      const goal = {
        kind: 'edit',
        values: new Map([...values].map(([path, value]) => [prefix + path, { value }])),
        removes: ofPath(path => texts.has(path)),
        keeps: ofPath(path => masked.has(path) || (state.entries.has(path) && !hasName(path))),
      } as const;
      return changePlanOf(context, state, { ...target, entries, baseEntries }, goal, { identity });
    },
  };
}

async function decrypted(
  identity: Identity | undefined,
  policies: readonly PlanPolicy[],
  key: string,
  version: Version,
): Promise<Version> {
  if (identity === undefined) return version;
  return { ...version, plain: await identity.decryptForWriting(policies, key, version.value ?? '') };
}
