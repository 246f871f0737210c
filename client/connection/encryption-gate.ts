import type { Call } from './call.ts';
import type { WriteGate } from './held-writes.ts';
import type { Reply } from './link.ts';
import type { SendGate } from './outbox.ts';

/** What the exchange needs of the `RequestEncrypter`, which itself sends requests through the exchange. */
export interface EncryptionGate extends SendGate, WriteGate {
  /** Whether the client knows which prefixes encrypt. */
  readonly prefixes: { readonly knowledge: 'pending' | 'unknown' | 'known' };
  /** `take` returns the milliseconds to add to the deadlines of the calls that have waited. */
  readonly excusedTime: { take(): number };
  /** Whether a batch is reading its policies. */
  readonly isLoading: boolean;
  observeStatus(status: Reply): void;
  isInBatch(call: Call): boolean;
  startBatch(queued: readonly Call[], resume: () => void): void;
}
