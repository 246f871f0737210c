import { isDeepStrictEqual } from 'node:util';
import type { Outcome } from '../../src/wire/reply.ts';

export type Fields = Readonly<Record<string, unknown>>;

/** The reply that the model expects: these fields, and the code if it is an error. Messages are never compared. */
export interface ExpectedReply {
  readonly code?: string;
  readonly fields: Fields;
  /** Another reply that the protocol allows. */
  readonly alternative?: ExpectedReply;
}

/** Thrown inside the model when a request fails. */
export class Rejection extends Error {
  readonly reply: ExpectedReply & { readonly code: string };

  constructor(code: string, fields: Fields = {}) {
    super(code);
    this.reply = { code, fields };
  }
}

/** Runs a request, and turns its result or its rejection into a reply. */
export function replyOf(run: () => Fields): ExpectedReply {
  try {
    return { fields: run() };
  } catch (error) {
    if (error instanceof Rejection) return error.reply;
    throw error;
  }
}

/** Runs the operation at `index` of a transaction, and adds the index to any rejection. */
export function atIndex<T>(index: number, run: () => T): T {
  try {
    return run();
  } catch (error) {
    if (!(error instanceof Rejection)) throw error;
    throw new Rejection(error.reply.code, { ...error.reply.fields, index });
  }
}

/** Whether a real reply has the expected code and all expected fields. */
export function matches(outcome: Outcome, { code, fields, alternative }: ExpectedReply): boolean {
  const actual: Fields = outcome.ok ? outcome : outcome.error;
  const isMatch =
    (outcome.ok ? undefined : outcome.error.code) === code &&
    Object.keys(fields).every(name => isDeepStrictEqual(actual[name], fields[name]));
  return isMatch || (alternative !== undefined && matches(outcome, alternative));
}

/** JSON for the report of a mismatch, with long strings cut. */
export function abbreviate(content: unknown): string {
  return JSON.stringify(content, (_name, value: unknown) =>
    typeof value === 'string' && value.length > 80 ? `${value.slice(0, 40)}… (${value.length})` : value,
  );
}
