import { describeFindings, type Finding } from '../../src/config/findings.ts';
import { warn } from '../connection/notifications.ts';

/** How the library reports findings: as process warnings. The CLI and the console pass their own function instead. */
export function warnOfFindings(findings: Iterable<Finding>): void {
  for (const text of describeFindings(findings, 'library')) warn(text);
}
