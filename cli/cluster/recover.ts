import { createHash, randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { clusterOf, DataDirectory, type Identity, lockDirectory } from '../../src/disk/data-directory.ts';
import { DataError } from '../../src/disk/disk-errors.ts';
import { DISK } from '../../src/disk/file-system.ts';
import { beginWith } from '../../src/disk/restore.ts';
import { clearLog, type LogLoss, type Salvage, salvage } from '../../src/disk/salvage.ts';
import { isCommand } from '../../src/state/command-levels.ts';
import { apply } from '../../src/state/commands.ts';
import { DEFAULT_HISTORY } from '../../src/state/history.ts';
import { Store } from '../../src/state/store.ts';
import { type Configuration, configurationOf } from '../../src/raft/configuration.ts';
import { isSystemError, systemWords } from '../../src/wire/errors.ts';
import { entryOf } from '../../src/wire/text.ts';
import { complain, count, endWithOutput, print } from '../program/output.ts';
import { type Call, UsageError, type Verb } from '../program/verb.ts';

export const recover: Verb = {
  name: 'recover',
  about: 'makes a new cluster from one node, when a majority is lost or the only disk is damaged',
  usage: 'recover --data DIR --survivor [--yes]',
  details: `Use this only when a majority of the voters will never come back. If they can come back, start them again instead: then
nothing is lost. The node becomes the only member of a new cluster, with everything in its log.

  1. Stop every node.
  2. Run this without --yes on each remaining data directory. It changes
     nothing, and prints the end of that log.
  3. Choose the log whose last entry has the highest term, and among equal
     terms the longest. Run this there with --yes.
  4. Start that node again, with the same flags as before.
  5. Nodes that run with --nodes and have lost their data now join it by
     themselves. Let the others join it with new, empty data directories (serve
     --join). They can keep their ids. Keep the old directories until you have
     checked the data.

A single node whose files are damaged has no other copy. Run this on its directory, too: it says what can still be read, and what
is lost. With --yes the node continues with what is left. A damaged log stays beside the new one, with names that end in .damaged.

A node that has stopped serving because it started a second cluster after losing its disk continues with the data of that second
cluster after this command. Stop the nodes of the first cluster before you do that.

The cluster gets a new id, so it refuses old members that come back. Applications may know revisions, leases and sessions that
are lost. So the revision goes up by 10^12, and so do the ids of new leases and sessions. Watches start again with the present
keys. Leases have their full ttl again, and all sessions have ended.`,
  flags: {
    data: { type: 'string', value: 'DIR', about: 'the data directory of the surviving node' },
    id: { type: 'string', value: 'ID', about: 'the id of the node, if its node.json is lost or damaged' },
    survivor: { type: 'boolean', about: 'confirms that this node will be the only member' },
    yes: { type: 'boolean', about: 'do it; without this flag, it only prints what may be lost' },
  },
  words: [0, 0],
  async run({ flags }: Call): Promise<number> {
    endWithOutput();
    if (typeof flags.data !== 'string' || flags.data === '' || flags.survivor !== true) {
      complain('recover: needs --data DIR and --survivor; raftline recover --help explains when and how');
      return 2;
    }
    try {
      return await inspect(flags.data, flags.id, flags.yes === true);
    } catch (error) {
      if (error instanceof UsageError) throw error;
      complain(`recover: ${wordsFor(error, flags.data)}`);
      return 2;
    }
  },
};

function wordsFor(error: unknown, path: string): string {
  if (isSystemError(error)) return systemWords(error, path);
  if (!(error instanceof DataError)) return (error as Error).message;
  if (error.problem === 'damaged') return hopeless(path, error.fault);
  if (error.problem !== 'in use') return error.message;
  return `a node runs on ${path}: check it with raftline status; to recover, stop every node first`;
}

function hopeless(path: string, fault: string): string {
  return `${fault}; nothing can be recovered here: keep ${path}, and restore a backup into another directory`;
}

async function inspect(path: string, id: unknown, isMeant: boolean): Promise<number> {
  const directory = new DataDirectory(DISK, path);
  // Of all that is in the directory, the log's folder is never replaced. So it belongs to the user that the node runs as.
  const owner = statSync(directory.log, { throwIfNoEntry: false });
  if (owner === undefined) {
    complain(
      `recover: ${path} is not a data directory: it has no folder log; name the --data of the surviving node`,
    );
    return 2;
  }
  const lock = await lockDirectory(path, complain);
  try {
    return await examine(directory, id, isMeant);
  } finally {
    directory.giveTo(owner);
    lock.release();
  }
}

/** The content of `node.json`, or what is wrong with it. */
function identityIn(directory: DataDirectory): Identity | string {
  try {
    return directory.readIdentity() ?? `${directory.node} is missing`;
  } catch (error) {
    if (!(error instanceof DataError) || error.problem !== 'damaged') throw error;
    return error.fault;
  }
}

/** What `node.json` would say, from the members in the log. If there are several, only a person knows which one this is. */
function identityFrom({ nodes, voters }: Configuration, id: unknown): Identity {
  const ids = Object.keys(nodes);
  if (ids.length === 0) return { node: String(id), cluster: null };
  const node = id ?? (ids.length === 1 ? ids[0] : undefined);
  if (typeof node !== 'string' || !ids.includes(node))
    throw new UsageError(
      `recover: node.json cannot be read: say with --id which of ${ids.join(', ')} this node is`,
    );
  const first = voters.map(voter => ({ id: voter, address: entryOf(nodes, voter) ?? '' }));
  return { node, cluster: clusterOf(first) };
}

/** Prints what the node has and, if `isMeant`, makes it the only member of a new cluster. Returns the exit status. */
async function examine(directory: DataDirectory, id: unknown, isMeant: boolean): Promise<number> {
  const found = identityIn(directory);
  const left = salvage(DISK, directory);
  const { loss, voteFault, configuration } = left;
  const { nodes, voters, old = [] } = configuration;
  const isReadable = typeof found !== 'string';
  const identity = isReadable ? found : identityFrom(configuration, id);
  const { node, cluster } = identity;
  const address = entryOf(nodes, node);
  const faults = [
    ...(isReadable ? [] : [found]),
    ...[loss?.fault, voteFault].flatMap(error => error?.fault ?? []),
  ];
  if (cluster === null || voters.length === 0 || address === undefined) {
    const words = 'there is nothing to recover; start it with --nodes, or let it join';
    const isDamaged = faults.length > 0;
    complain(
      `recover: ${isDamaged ? hopeless(directory.path, faults.join('; ')) : `${node} is no member of a cluster: ${words}`}`,
    );
    return 2;
  }
  const isAlone = [...voters, ...old].every(voter => voter === node);
  if (isAlone && faults.length === 0 && identity.fencedBy === undefined) {
    await print(`${node} is the only voter of cluster ${cluster} already: start it as usual.`);
    return 0;
  }
  for (const fault of faults) await print(`${fault}.`);
  if (loss !== undefined) await tellLoss(left.replay.last, loss);
  if (faults.length > 0 && !isAlone) {
    const words = `If the other nodes have a leader, stop here: they have everything, and ${node} can join them again.`;
    await print(words);
  }
  if (identity.fencedBy !== undefined) {
    const { id: peer, address: at } = identity.fencedBy;
    await print(
      `${node} has stopped serving this data, because it is a member of the cluster of ${peer} at ${at}. Continue only to abandon that cluster, and stop its nodes first.`,
    );
  }
  await tell(left, identity, isAlone);
  if (!isMeant) {
    await print('\nNothing was changed. Run it again with --yes to do it.');
    return 0;
  }
  // First the new cluster id, without the nodes of the old cluster. If this is interrupted after that step, the node
  // can reach no other node, and the command can be repeated.
  const successor = successorOf(identity);
  const { peers, removed, outvoted, lost, soleFounder, fencedBy, absent, ...carriedOver } = identity;
  const { list = cluster, left: before = list, ...own } = carriedOver;
  directory.writeIdentity({ ...own, left: before, cluster: successor });
  survive(directory, left, address, node);
  const kept = clearLog(DISK, directory, loss);
  if (kept.length > 0) await print(`\nThe damaged files are kept: ${kept.join(', ')}`);
  await print(`\n${node} is the only member of cluster ${successor} now: start it as before.`);
  return 0;
}

/** Prints what the damage of a log costs. */
async function tellLoss(index: number, { last, commit }: LogLoss): Promise<void> {
  if (last <= index) {
    await print(`Its log is whole up to entry ${index}. No entry can be read after the damage.`);
    return;
  }
  await print(`Its log is whole up to entry ${index}. The entries after that, up to ${last}, are lost.`);
  const words =
    commit > index
      ? `Those up to ${commit} were committed: changes are lost that clients were told are done.`
      : 'Nothing shows that any of them was committed. If the power failed, they were probably never acknowledged.';
  await print(words);
}

async function tell(
  { replay, configuration }: Salvage,
  { node, cluster }: Identity,
  isAlone: boolean,
): Promise<void> {
  const { last: index, lastTerm: term, commit } = replay;
  const { voters, nodes } = configuration;
  const others = Object.keys(nodes).filter(id => id !== node);
  const open = index - commit;
  const lines = [
    `${node} at ${entryOf(nodes, node)}, of cluster ${cluster}; its voters are ${voters.join(', ')}.`,
    `Its log ends with entry ${index} of term ${term}; it knows that the entries up to ${commit} are committed.`,
    ...(open > 0
      ? [`${count(open, 'entry', 'entries')} after that may or may not have been committed: all are kept.`]
      : []),
    ...(isAlone
      ? []
      : [`Changes that only other nodes have are lost. This node cannot know whether there are any.`]),
    ...(isAlone && others.length === 0
      ? []
      : [
          `Removed from the cluster: ${others.join(', ') || 'no other node'}. Never start a removed node again with its old data.`,
        ]),
  ];
  for (const line of lines) await print(line);
}

/**
 * Makes the directory begin with all that is left of its data, in a cluster that has only this node. Later members need not
 * be able to read the old entries.
 */
function survive(
  directory: DataDirectory,
  { snapshot, replay, term, end }: Salvage,
  address: string,
  id: string,
): void {
  // A new origin: if two copies of a node are both recovered, the two clusters must not be confused.
  const origin = randomBytes(8).toString('hex');
  const configuration = configurationOf({ nodes: { [id]: address }, voters: [id], origin });
  const store = snapshot?.state ?? new Store();
  store.history.limit(DEFAULT_HISTORY);
  for (const { index, command } of replay.entries)
    if (index > (snapshot?.head.index ?? 0) && isCommand(command)) apply(store, command);
  store.succeed();
  const base = { index: end + 1, term };
  beginWith(directory, { ...base, configuration, base }, store);
}

/** A new, unique id for the cluster that replaces the old one. */
function successorOf({ node, cluster }: Identity): string {
  return createHash('sha256').update(`${cluster} survived by ${node}`).digest('hex').slice(0, 16);
}
