import type { Row } from '../row.ts';

export const COORDINATION_ROWS: readonly Row[] = [];
