import type { Row } from '../row.ts';

export const ACCESS_ROWS: readonly Row[] = [];
