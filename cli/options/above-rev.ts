import { MAX_ABOVE_REV } from '../../server/state/new-cluster.ts';
import { type Flag, type Invocation, UsageError } from '../program/command-spec.ts';

/** The option of `restore` and `recover` for data whose successor is ahead of the clock. */
export const ABOVE_REV_FLAG = {
  type: 'integer',
  value: 'REV',
  about:
    'start above the cluster that issued revision REV; needed only for data from before an earlier restore',
} satisfies Flag;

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
