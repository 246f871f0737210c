import type { WriteRequest } from '../../../src/wire/ops.ts';
import type { PendingRequest } from '../cluster/leadership.ts';

/** A write from its arrival until it is logged or forwarded. */
export type PendingWrite = PendingRequest<WriteRequest>;
