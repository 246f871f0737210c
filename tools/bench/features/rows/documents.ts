import type { Row } from '../row.ts';

export const DOCUMENT_ROWS: readonly Row[] = [];
