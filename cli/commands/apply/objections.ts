/*
 * A reason to stop a run, which a flag can override. All objections are reported together, so one more run is enough.
 */
import { printError } from '../../program/output.ts';
import type { ApplyInvocation } from './flags.ts';

export interface Objection {
  /** `ignore-history` is for files that are or may be outdated, and `overwrite` for what is in the store. */
  readonly override: 'overwrite' | 'ignore-history';
  /** How to resolve it without that flag. */
  readonly remedy: string;
  /** Whether the run would undo a change, which has been printed already. */
  readonly undoes: boolean;
}

/** Prints the refusal, or which flags have overridden the objections. Returns whether the run may go on. */
export function settleObjections({ flags }: ApplyInvocation, objections: readonly Objection[]): boolean {
  if (objections.length === 0) return true;
  const standing = objections.filter(({ override }) => !flags[override]);
  if (standing.length === 0) {
    printError(`apply: ${flagsFor(objections)} undoes these changes`);
    return true;
  }
  const remedies = [...new Set(standing.map(({ remedy }) => remedy))].join('; ');
  const effect = standing.some(({ undoes }) => undoes) ? ' to undo the changes above' : '';
  printError(`apply: nothing was written; ${remedies}, or add ${flagsFor(standing)}${effect}`);
  return false;
}

function flagsFor(objections: readonly Objection[]): string {
  return [...new Set(objections.map(({ override }) => `--${override}`))].sort().join(' ');
}
