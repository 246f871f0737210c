import type { Client, Violation } from '../../client/client.ts';
import { isLargeValue } from '../../src/wire/fields.ts';
import { formatCount, printError, quoteIfNeeded } from '../program/output.ts';
import { policiesOf } from './sensitive.ts';

const MAX_PRINTED_VIOLATIONS = 20;
const MAX_CONCURRENT_CHECKS = 64;

/** Validates the values of a command that writes many keys, so that it can stop before the first write. */
export async function findViolations(
  client: Client,
  entries: () => AsyncIterable<{ key: string; value: string }> | Iterable<{ key: string; value: string }>,
): Promise<Violation[]> {
  const prefixes = (await policiesOf(client)).flatMap(({ prefix, schema }) =>
    schema === undefined ? [] : prefix,
  );
  if (prefixes.length === 0) return [];
  const violations: Violation[] = [];
  const batch: { key: string; value: string }[] = [];
  const checkBatch = async () =>
    violations.push(...(await Promise.all(batch.splice(0).map(entry => client.validate(entry)))).flat());
  for await (const { key, value } of entries()) {
    // Only a write can carry a large value, and the node validates it then.
    if (prefixes.some(prefix => key.startsWith(prefix)) && !isLargeValue(value)) batch.push({ key, value });
    if (batch.length === MAX_CONCURRENT_CHECKS) await checkBatch();
  }
  await checkBatch();
  return violations;
}

export function printViolations(command: string, violations: readonly Violation[]): void {
  for (const { key, rule, reason } of violations.slice(0, MAX_PRINTED_VIOLATIONS))
    printError(`${command}: ${quoteIfNeeded(key)} ${reason} (rule "${rule}")`);
  const omitted = violations.length - MAX_PRINTED_VIOLATIONS;
  if (omitted > 0) printError(`${command}: and ${formatCount(omitted, 'more key')}`);
}

/** Prints the violations that stop a command, and returns the exit status of an invalid request. */
export function rejectViolations(command: string, violations: readonly Violation[]): number {
  printViolations(command, violations);
  printError(
    `${command}: ${formatCount(violations.length, 'value')} rejected by a schema; nothing was written`,
  );
  return 2;
}
