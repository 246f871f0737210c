/*
 * The `key` of a lock's guard is relative to the namespace in which the lock was acquired. So that the guard also works
 * in other namespaces, it is anchored: a hidden property holds its absolute key. Namespaces do not prefix an anchored
 * key, and the root context replaces it with the absolute key before sending the request.
 */
import type { Fields } from '../connection/call.ts';

/** A registered symbol, because the ES module and the CommonJS build of the client may be loaded together. */
const ABSOLUTE_KEY = Symbol.for('raftline.absoluteKey');

/** The fields of a request that can hold conditions, directly or in their operations. */
const FIELDS_WITH_CONDITIONS = ['if', 'then', 'else'];

/** Anchors the key of a condition or an operation. The anchor is not enumerable, so copies do not have it. */
export function anchor<Target extends object>(target: Target, absoluteKey: string | undefined): Target {
  return Object.defineProperty(target, ABSOLUTE_KEY, { value: absoluteKey });
}

export function anchorOf(target: unknown): string | undefined {
  return (target as { readonly [ABSOLUTE_KEY]?: string } | null | undefined)?.[ABSOLUTE_KEY];
}

export function resolveAnchors(fields: Fields): Fields {
  const key = anchorOf(fields);
  if (key !== undefined) return { ...fields, key };
  if (fields?.if === undefined && fields?.then === undefined) return fields;
  const resolved: Record<string, unknown> = { ...fields };
  for (const name of FIELDS_WITH_CONDITIONS) {
    const content = resolved[name];
    if (content !== undefined)
      resolved[name] = Array.isArray(content)
        ? content.map(resolveAnchors)
        : resolveAnchors(content as Fields);
  }
  return resolved;
}
