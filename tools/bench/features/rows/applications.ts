import type { Row } from '../row.ts';

export const APPLICATION_ROWS: readonly Row[] = [];
