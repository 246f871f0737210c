import { type Client, ClientError, type HistoryEvent } from '../../client/client.ts';
import { isSensitive } from '../../src/wire/sensitive.ts';
import type { Flag, Invocation } from '../program/command-spec.ts';

export const MASK = '(sensitive)';

export const REVEAL_FLAG: Readonly<Record<string, Flag>> = {
  reveal: { type: 'boolean', about: 'show the values that a policy marks as sensitive' },
};

/** Returns a function that says whether the values of a key must be masked. */
export async function loadMasking({ flags }: Invocation, client: Client): Promise<(key: string) => boolean> {
  if (flags.reveal) return () => false;
  try {
    const policies = await client.policies();
    return key => isSensitive(policies, key);
  } catch (error) {
    // Nodes from before policies have nothing to mask.
    if (error instanceof ClientError && ['UNKNOWN_OP', 'WRONG_STAGE'].includes(error.code))
      return () => false;
    throw error;
  }
}

/** Masks the value of a change, and the previous one. */
export function maskChange(change: HistoryEvent): HistoryEvent & { readonly masked: true } {
  return {
    ...change,
    ...(change.type === 'set' && { value: MASK }),
    ...(change.prev && { prev: { ...change.prev, value: MASK } }),
    masked: true,
  };
}
