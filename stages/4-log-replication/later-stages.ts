/** A server can continue with the log file of an earlier stage, but not with what a later stage adds to that file. */
import { type Configuration, isConfiguration } from '../../src/raft/configuration.ts';
import type { Entry, Vote } from '../../src/raft/log.ts';
import { stop } from '../0-kv/stop.ts';
import type { Flags } from '../2-naive-replication/flags.ts';

/** A line of the log file, from any stage. */
interface AnyRecord {
  readonly vote: Vote | undefined;
  readonly entries: readonly Entry[];
  readonly snapshot?: { readonly configuration: Configuration };
}

/** Stops the server if it cannot continue with these records. */
export function checkStageOfData({ stage, nodes, data }: Flags, records: readonly AnyRecord[]): void {
  const stopIfBefore = (neededStage: number, content: string) => {
    if (stage < neededStage)
      stop(
        `${data} holds ${content}, which needs stage ${neededStage}; give stage ${stage} a new --data directory`,
      );
  };
  const snapshot = records[0]?.snapshot;
  const vote = records.findLast(record => record.vote !== undefined)?.vote;
  const commands = records.flatMap(({ entries }) => entries.map(({ command }) => command));
  const configuration = commands.findLast(isConfiguration) ?? snapshot?.configuration;

  if (configuration?.old !== undefined) stopIfBefore(8, 'an unfinished membership change');
  for (const id of Object.keys(configuration?.nodes ?? {}))
    if (!nodes.some(node => node.id === id)) stopIfBefore(8, `a member that is not in --nodes (${id})`);
  if (snapshot !== undefined) stopIfBefore(7, 'a snapshot');
  if (vote !== undefined && vote.term > 1) stopIfBefore(6, `the term ${vote.term}`);
  if (vote !== undefined && vote.votedFor !== nodes[0].id)
    stopIfBefore(6, `a vote for another leader than the first in --nodes (${nodes[0].id})`);
}
