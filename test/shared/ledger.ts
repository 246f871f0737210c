import { type AccountName, Ledger } from '../../server/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../server/ports/memory.ts';

export type Limits = { readonly [Name in AccountName]?: number };

export const ledgerWith = (limits: Limits = {}): Ledger => new Ledger(UNLIMITED_HEAP, limits);
