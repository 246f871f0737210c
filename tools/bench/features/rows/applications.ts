import type { Row } from '../row.ts';
import { FOLLOWING_ROWS } from './following.ts';
import { RENDERING_ROWS } from './rendering.ts';
import { REQUEST_ROWS } from './requests.ts';

export const APPLICATION_ROWS: readonly Row[] = [...FOLLOWING_ROWS, ...RENDERING_ROWS, ...REQUEST_ROWS];
