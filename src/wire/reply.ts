import { type Failure, failure, RaftlineError } from './errors.ts';

/** A client-chosen id that is echoed in the reply. */
export type RequestId = string | number;

/** The result of a request. `rev` is the revision of the store. */
export type Outcome<Reply extends Success = Success> =
  Reply | { readonly ok: false; readonly error: Failure };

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

/** Makes a reply line, without its newline. It starts with the `id` of the request, if there was one. */
export function encodeReply(id: RequestId | null | undefined, outcome: Outcome): string {
  return JSON.stringify(Object.assign({ id, ok: outcome.ok }, outcome));
}
