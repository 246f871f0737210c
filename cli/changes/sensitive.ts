import { type Client, ClientError, type HistoryEvent, type Policy } from '../../client/client.ts';
import { isSensitive } from '../../src/document/sensitive.ts';
import type { Flag, Invocation } from '../program/command-spec.ts';

export const MASK = '(sensitive)';

export const REVEAL_FLAG: Readonly<Record<string, Flag>> = {
  reveal: { type: 'boolean', about: 'show the values that a policy marks as sensitive' },
};

/** Says whether these values of a key must be masked. */
export type Masking = (key: string, ...values: (string | null | undefined)[]) => boolean;

export async function loadMasking({ flags }: Invocation, client: Client): Promise<Masking> {
  if (flags.reveal) return () => false;
  const policies = await policiesOf(client);
  return (key, ...values) => isSensitive(policies, key, ...values);
}

/** Nodes of earlier versions and stages have no policies. */
export async function policiesOf(client: Client): Promise<Policy[]> {
  try {
    return await client.policies();
  } catch (error) {
    if (error instanceof ClientError && ['UNKNOWN_OP', 'WRONG_STAGE'].includes(error.code)) return [];
    throw error;
  }
}

/** Masks the value of a change, and the previous one, if either is sensitive. */
export function maskChange(
  change: HistoryEvent,
  isMasked: Masking,
): HistoryEvent & { readonly masked?: true } {
  if (!isMasked(change.key, change.type === 'set' ? change.value : null, change.prev?.value)) return change;
  return {
    ...change,
    ...(change.type === 'set' && { value: MASK }),
    ...(change.prev && { prev: { ...change.prev, value: MASK } }),
    masked: true,
  };
}
