import { MAX_ABOVE_REV } from '../../src/state/new-cluster.ts';
import { type Flag, type Invocation, UsageError } from '../program/command-spec.ts';

/** The option of `restore` and `recover` that keeps revisions and fencing tokens increasing. */
export const ABOVE_REV_FLAG = {
  type: 'integer',
  value: 'REV',
  about: 'continue above the cluster that issued revision REV, so that fencing tokens keep increasing',
} satisfies Flag;

export const ABOVE_REV_HELP = `If the cluster has been restored or recovered since this data was written, clients have seen higher numbers than that. Pass any
revision or fencing token of the latest cluster as --above-rev, and the numbers are raised by as many times 10^12 as it takes.`;

export function parseAboveRev(
  command: string,
  { flags }: Invocation<{ 'above-rev': typeof ABOVE_REV_FLAG }>,
): number | undefined {
  const aboveRev = flags['above-rev'];
  if (aboveRev === undefined) return undefined;
  if (aboveRev <= MAX_ABOVE_REV) return aboveRev;
  throw new UsageError(
    `${command}: --above-rev must be at most ${MAX_ABOVE_REV}, not ${aboveRev}, or the new cluster could run out of revisions`,
  );
}
