/* Loads what `plan` compares a goal with: the stored keys, their surroundings and the policies. */

import { mayHoldToken, unwrapTokens } from '../../config/document/token.ts';
import type { PlanPolicy, Target, Version } from '../../config/engine/plan.ts';
import { withoutRange } from '../../src/wire/key-ranges.ts';
import { Identity } from '../age/identity.ts';
import { type ClientContext, contextsByClient } from '../context/context.ts';
import { ignoreUnsupported } from '../errors.ts';
import { Exclusion } from '../keys/exclusion.ts';
import { rangesOf } from '../keys/key-selection.ts';
import { type KeyState, readState } from '../keys/key-state.ts';
import { readSurroundings } from '../keys/surroundings.ts';
import type { CallOptions } from '../options.ts';
import type { Entry } from '../results.ts';
import { withRecords } from './layer-records.ts';
import { listPolicies, type Policy } from './policies.ts';

export interface IdentityOption {
  /** The path or the text of an age identity file. Default: the client's identity. */
  readonly identity?: string | undefined;
}

export function contextOfClient(client: object): ClientContext {
  return contextsByClient.get(client) as ClientContext;
}

export function identityFrom(context: ClientContext, { identity }: IdentityOption): Identity | undefined {
  return identity === undefined ? context.ageIdentity : new Identity(identity);
}

/** The stages before 5 have no policies. */
export async function loadPolicies(context: ClientContext, options: CallOptions = {}): Promise<Policy[]> {
  return (await listPolicies(context, options).catch(ignoreUnsupported)) ?? [];
}

/** The policies for a plan that writes keys with this prefix. */
export async function loadWritePolicies(
  context: ClientContext,
  prefix: string,
  options: CallOptions = {},
): Promise<(Policy & PlanPolicy)[]> {
  return withRecords(context, await loadPolicies(context, options), [prefix], options);
}

/** Reads all keys with a prefix at one revision. The targets of several prefixes share one list of policies. */
export async function loadTarget(
  context: ClientContext,
  prefix: string,
  loading: Promise<Target['policies']>,
): Promise<Target> {
  const [policies, state, surroundings] = await Promise.all([
    loading,
    readState(context, { keys: prefix, base: prefix }, {}),
    readSurroundings(context, prefix, {}),
  ]);
  return { policies, ...guardedKeysOf(context, state, surroundings) };
}

/** Adds the policies and the surroundings to the keys of a scope. Excluded keys may change all the time, and are not guarded. */
export async function targetOf(
  context: ClientContext,
  state: KeyState,
  options: CallOptions,
  exclusion?: Exclusion,
): Promise<Target & { readonly policies: readonly Policy[] }> {
  const [policies, surroundings] = await Promise.all([
    loadWritePolicies(context, state.base, options),
    readSurroundings(context, state.base, options),
  ]);
  return { policies, ...guardedKeysOf(context, state, surroundings, exclusion) };
}

function guardedKeysOf(
  context: ClientContext,
  state: KeyState,
  surroundings: readonly Entry[],
  exclusion = new Exclusion(),
): Omit<Target, 'policies'> {
  const { keys, base, rev } = state;
  const entries = new Map<string, Version>(byKey(surroundings));
  for (const [path, entry] of state.entries) entries.set(base + path, entry);
  const ranges = exclusion.rangesAt(context, base).reduce(withoutRange, rangesOf(keys));
  return {
    base,
    entries,
    guarded: { rev, ranges },
    canonicalKey: key => context.canonicalKey(key),
  };
}

export function byKey(entries: Iterable<Entry>): Map<string, Entry> {
  return new Map([...entries].map(entry => [entry.key, entry]));
}

/**
 * Encrypting the same secret twice gives different ciphertexts. If the target already stores a value's secret, this
 * substitutes the stored ciphertext, so that the key counts as unchanged.
 */
export async function withoutReencryptions(
  { entries, policies, canonicalKey }: Target,
  values: ReadonlyMap<string, Version>,
  identity: Identity | undefined,
): Promise<ReadonlyMap<string, Version>> {
  if (identity === undefined && ![...values.values()].some(({ value }) => mayHoldToken(value ?? '')))
    return values;
  const result = new Map(values);
  for (const [key, version] of values) {
    const { value: stored = null, lease } = entries.get(key) ?? {};
    if (stored === null || lease !== undefined || version.value === null || stored === version.value)
      continue;
    if (
      await isStoredAlready(
        policies,
        { key: canonicalKey?.(key) ?? key, stored, value: version.value },
        identity,
      )
    )
      result.set(key, { ...version, value: stored });
  }
  return result;
}

/**
 * Whether `stored` is the encrypted form of `value`. Without an identity, this recognises only a token with the same
 * ciphertext.
 */
export async function isStoredAlready(
  policies: Target['policies'],
  { key, stored, value }: { readonly key: string; readonly stored: string; readonly value: string },
  identity: Identity | undefined,
): Promise<boolean> {
  const unwrapped = unwrapTokens(policies, key, value);
  if (unwrapped !== value && unwrapped === stored) return true;
  return identity?.isStored(policies, key, stored, unwrapped) ?? false;
}
