import type { Row } from '../row.ts';

export const BACKUP_ROWS: readonly Row[] = [];
