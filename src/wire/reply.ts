import { type Failure, failure, RaftlineError } from './errors.ts';
import { quoteJson } from './json.ts';
import type { RequestId } from './ops.ts';

/** The result of a request. `rev` is the revision of the store. */
export type Outcome<Reply extends Success = Success> =
  | Reply
  | { readonly ok: false; readonly error: Failure };

export interface Success {
  readonly ok: true;
  readonly rev: number;
  readonly [field: string]: unknown;
}

export function failed(error: Failure): Outcome<never> {
  return { ok: false, error };
}

/** The outcome for an error that was thrown. Errors that are not raftline's own become INTERNAL. */
export function outcomeOfError(error: unknown): Outcome {
  if (error instanceof RaftlineError) return failed(error.failure);
  const message = error instanceof Error ? error.message : String(error);
  return failed(failure('INTERNAL', `internal error: ${message}`));
}

/**
 * Makes a reply line, without its newline. It starts with the `id` of the request, if there was one. The fields are
 * written one by one, which takes half the time of `JSON.stringify`, since most of them are numbers.
 */
export function encodeReply(id: RequestId | null | undefined, outcome: Outcome): string {
  let line = id === undefined ? '{"ok":' : `{"id":${typeof id === 'string' ? quoteJson(id) : id},"ok":`;
  line += outcome.ok;
  for (const name in outcome) {
    const value: unknown = outcome[name as keyof Outcome];
    if (name === 'ok' || value === undefined) continue;
    line += fieldPrefix(name);
    if (typeof value === 'string') line += quoteJson(value);
    else line += Number.isSafeInteger(value) ? value : JSON.stringify(value);
  }
  return `${line}}`;
}

/** Caches the `,"name":` prefix of each field. It stays small, since replies have few distinct field names. */
const fieldPrefixes = new Map<string, string>();

function fieldPrefix(name: string): string {
  let prefix = fieldPrefixes.get(name);
  if (prefix === undefined) {
    prefix = `,${JSON.stringify(name)}:`;
    fieldPrefixes.set(name, prefix);
  }
  return prefix;
}
