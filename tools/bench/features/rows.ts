import type { Row } from './row.ts';
import { ACCESS_ROWS } from './rows/access.ts';
import { APPLICATION_ROWS } from './rows/applications.ts';
import { BACKUP_ROWS } from './rows/backups.ts';
import { CHANGE_ROWS } from './rows/changes.ts';
import { CONSOLE_ROWS } from './rows/console.ts';
import { COORDINATION_ROWS } from './rows/coordination.ts';
import { DOCUMENT_ROWS } from './rows/documents.ts';
import { ENVIRONMENT_ROWS } from './rows/environments.ts';
import { ETCD_ROWS } from './rows/etcd.ts';
import { KEY_ROWS } from './rows/keys.ts';
import { PROTOCOL_ROWS } from './rows/protocol.ts';

export const ROWS: readonly Row[] = [
  ...ACCESS_ROWS,
  ...APPLICATION_ROWS,
  ...BACKUP_ROWS,
  ...CHANGE_ROWS,
  ...CONSOLE_ROWS,
  ...COORDINATION_ROWS,
  ...DOCUMENT_ROWS,
  ...ENVIRONMENT_ROWS,
  ...ETCD_ROWS,
  ...KEY_ROWS,
  ...PROTOCOL_ROWS,
];
