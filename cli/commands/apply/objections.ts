/* The reasons to stop a run that a flag can override. One refusal names them all, so that one more run is enough. */
import { printError } from '../../program/output.ts';
import type { ApplyInvocation } from './flags.ts';

export interface Objection {
  /** `ignore-history` is for files that are or may be outdated, and `overwrite` for what is in the store. */
  readonly override: 'overwrite' | 'ignore-history';
  /** The way on without that flag. */
  readonly remedy: string;
  /** Whether it is about a change, already printed, that the run would undo. */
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
  const effect = standing.some(({ undoes }) => undoes) ? ' to undo them' : '';
  printError(`apply: nothing was written; ${remedies}, or add ${flagsFor(standing)}${effect}`);
  return false;
}

function flagsFor(objections: readonly Objection[]): string {
  return [...new Set(objections.map(({ override }) => `--${override}`))].sort().join(' ');
}
