/*
 * An application may pass one signal, such as its shutdown signal, to millions of calls, so a call must not leak memory
 * on it. A result of `AbortSignal.any` that still has a listener lives as long as its sources. These functions instead
 * unlink their signal when the call ends.
 */

import { onAbort } from '../../src/ports/abort.ts';

export { onAbort };

type Sources = readonly (AbortSignal | undefined)[];

/** A signal that is aborted as soon as one of the sources is, until `unlink` is called. */
export function linkSignals(sources: Sources): { readonly signal: AbortSignal; unlink(): void } {
  const controller = new AbortController();
  const cancellers = sources.map(source => {
    if (source?.aborted) controller.abort(source.reason);
    return source && onAbort(source, () => controller.abort(source.reason));
  });
  const unlink = (): void => {
    for (const cancel of cancellers) cancel?.();
  };
  return { signal: controller.signal, unlink };
}

/** Runs `work` with a signal that is aborted as soon as one of the sources is, until `work` has ended. */
export async function withAnySignal<T>(
  sources: Sources,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { signal, unlink } = linkSignals(sources);
  try {
    return await work(signal);
  } finally {
    unlink();
  }
}
