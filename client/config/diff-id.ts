import { comparableValue } from '../../config/document/outline-changes.ts';
import { isSensitive } from '../../config/document/sensitive.ts';
import type { Version, Write } from '../../config/engine/plan.ts';
import type { ClientContext } from '../context/context.ts';
import type { CallOptions } from '../options.ts';
import { loadPolicies } from './target.ts';

/** 128 bits. With a shorter id, someone who can edit the source could search for a collision. */
export const DIFF_ID_LENGTH = 32;

/**
 * A hash of what a plan writes and replaces. It may be published, and a hashed password can be guessed, so a sensitive
 * value is represented by the key and revision that it was read from. If such a value is not stored yet, the hash is
 * salted with the cluster's random `origin` instead.
 */
export async function diffIdOf(
  context: ClientContext,
  writes: readonly Write[],
  options: CallOptions,
): Promise<string> {
  const policies = await loadPolicies(context, options);
  const hash = process.getBuiltinModule('node:crypto').createHash('sha256');
  let needsSalt = false;
  for (const { key, before, after } of writes) {
    const isMasked = [key, after?.key ?? key].some(name =>
      isSensitive(policies, context.canonicalKey(name), before?.value, after?.value),
    );
    const represent = (version: Version | undefined) =>
      isMasked && version?.key !== undefined
        ? [context.absoluteKey(version.key), version.mod]
        : comparableValue(key, version?.value);
    hash.update(JSON.stringify([context.absoluteKey(key), represent(before), represent(after)]));
    needsSalt ||= isMasked && after !== undefined && after.key === undefined;
  }
  if (needsSalt) hash.update(String((await context.request('status', {}, options)).origin));
  return hash.digest('hex').slice(0, DIFF_ID_LENGTH);
}
