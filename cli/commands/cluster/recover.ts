import { hash, randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { basename } from 'node:path';
import {
  DataDirectory,
  type DirectoryIdentity,
  deriveClusterId,
  lockDirectory,
} from '../../../server/disk/data-directory.ts';
import { DataDirectoryError } from '../../../server/disk/disk-errors.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { seedDirectory } from '../../../server/disk/restore.ts';
import {
  type LogLoss,
  removeObsoleteSegments,
  type SalvageResult,
  salvage,
} from '../../../server/disk/salvage.ts';
import { isCommand } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { DEFAULT_HISTORY } from '../../../server/state/history.ts';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { Store } from '../../../server/state/store.ts';
import { getOwn } from '../../../src/collections/get-own.ts';
import { describeSystemError, isSystemError } from '../../../src/files/system-errors.ts';
import { type Configuration, configurationOf } from '../../../src/raft/configuration.ts';
import type { NodeAddress } from '../../../src/wire/address.ts';
import { ABOVE_REV_FLAG, parseAboveRev } from '../../options/above-rev.ts';
import { defineCommand, UsageError } from '../../program/command-spec.ts';
import { exitOnOutputError, formatCount, print, printError } from '../../program/output.ts';

interface RecoveryOptions {
  /** The value of `--id`, if any. */
  readonly id: string | undefined;
  readonly aboveRev: number | undefined;
  readonly isConfirmed: boolean;
}

export const recover = defineCommand({
  name: 'recover',
  about: 'creates a new cluster from one surviving node, after quorum loss or corruption',
  usage: 'recover --data DIR --survivor [--above-rev REV] [--yes]',
  details: `Use this only if a majority of the voters will never come back, or if a single-node cluster has
corrupt files. If the voters can come back, start them instead, and nothing is lost.

Stop every node, and run recover without --yes on each data directory. Choose the log whose last entry has the
highest term, and among equal terms the longest log. Run recover there with --yes, which makes that node the
only member of a new cluster. docs/guides/backup-and-restore.md has all steps, also for a split brain.`,
  examples: ['raftline recover --data /var/lib/raftline --survivor'],
  flags: {
    data: { type: 'string', value: 'DIR', about: 'the data directory of the surviving node' },
    id: { type: 'string', value: 'ID', about: 'the id of the node, if its node.json is lost or corrupt' },
    survivor: { type: 'boolean', about: 'confirm that this node will be the only member' },
    'above-rev': ABOVE_REV_FLAG,
    yes: {
      type: 'boolean',
      about: 'perform the recovery; the default is a dry run that prints what may be lost',
    },
  },
  arity: [0, 0],
  async run(invocation) {
    exitOnOutputError();
    const { flags } = invocation;
    if (!flags.data || !flags.survivor)
      throw new UsageError('recover: --data DIR and --survivor are required; see raftline recover --help');
    const aboveRev = parseAboveRev('recover', invocation);
    try {
      return await lockAndRecover(flags.data, { id: flags.id, aboveRev, isConfirmed: flags.yes === true });
    } catch (error) {
      if (error instanceof UsageError) throw error;
      printError(`recover: ${describeError(error, flags.data)}`);
      return 2;
    }
  },
});

function describeError(error: unknown, path: string): string {
  if (isSystemError(error)) return describeSystemError(error, path);
  if (!(error instanceof DataDirectoryError)) return (error as Error).message;
  if (error.problem === 'damaged') return unrecoverableMessage(path, error.fault);
  if (error.problem !== 'in use') return error.message;
  return `a node is running on ${path}: check it with raftline status; to recover, stop every node first`;
}

function unrecoverableMessage(path: string, problem: string): string {
  return `${problem}; nothing can be recovered here: keep ${path}, and restore a backup into another directory`;
}

async function lockAndRecover(path: string, options: RecoveryOptions): Promise<number> {
  const directory = new DataDirectory(REAL_FILE_SYSTEM, path);
  // The log directory is never replaced, so its owner is the user that the node runs as.
  const owner = statSync(directory.log, { throwIfNoEntry: false });
  if (owner === undefined)
    throw new UsageError(
      `recover: ${path} is not a data directory: it has no log directory; give the --data of the surviving node`,
    );
  const lock = await lockDirectory(path, printError);
  try {
    return await recoverDirectory(directory, options);
  } finally {
    directory.changeOwner(owner);
    lock.release();
  }
}

/** The parsed `node.json`, or a description of why it is unusable. */
function tryReadIdentity(directory: DataDirectory): DirectoryIdentity | string {
  try {
    return directory.readIdentity() ?? `${directory.node} is missing`;
  } catch (error) {
    if (!(error instanceof DataDirectoryError) || error.problem !== 'damaged') throw error;
    return error.fault;
  }
}

/** Reconstructs `node.json` from the membership in the log. With several members, the operator must give the id. */
function inferIdentity({ nodes, voters }: Configuration, id: string | undefined): DirectoryIdentity {
  const ids = Object.keys(nodes);
  if (ids.length === 0) return { node: String(id), cluster: null };
  const node = id ?? (ids.length === 1 ? ids[0] : undefined);
  if (node === undefined || !ids.includes(node))
    throw new UsageError(
      `recover: node.json cannot be read: specify with --id which of ${ids.join(', ')} this node is`,
    );
  const founders = voters.map(voter => ({ id: voter, address: getOwn(nodes, voter) ?? '' }));
  return { node, cluster: deriveClusterId(founders) };
}

/** Prints a summary of the node's data and, if `isConfirmed`, makes it a single-node cluster. Returns the exit status. */
async function recoverDirectory(
  directory: DataDirectory,
  { id, aboveRev, isConfirmed }: RecoveryOptions,
): Promise<number> {
  const storedIdentity = tryReadIdentity(directory);
  const salvaged = salvage(REAL_FILE_SYSTEM, directory);
  const { loss, voteFault, configuration } = salvaged;
  const { nodes, voters, old = [] } = configuration;
  const isIdentityReadable = typeof storedIdentity !== 'string';
  const identity = isIdentityReadable ? storedIdentity : inferIdentity(configuration, id);
  const { node, cluster } = identity;
  const address = getOwn(nodes, node);
  const problems = [
    ...(isIdentityReadable ? [] : [storedIdentity]),
    ...[loss?.fault, voteFault].flatMap(error => error?.fault ?? []),
  ];
  if (cluster === null || voters.length === 0 || address === undefined) {
    const message = 'there is nothing to recover; start it with --nodes, or let it join';
    const isCorrupt = problems.length > 0;
    throw new UsageError(
      `recover: ${isCorrupt ? unrecoverableMessage(directory.path, problems.join('; ')) : `${node} is not a member of a cluster: ${message}`}`,
    );
  }
  const isOnlyVoter = [...voters, ...old].every(voter => voter === node);
  const isIntact =
    problems.length === 0 && identity.fencedBy === undefined && identity.recovering === undefined;
  const store = replayedStore(salvaged);
  if (isOnlyVoter && isIntact && store.rev >= (aboveRev ?? 0)) {
    await print(`${node} is the only voter of cluster ${cluster} already: start it as usual.`);
    return 0;
  }
  for (const problem of problems) await print(`${problem}.`);
  if (loss !== undefined) await printLogLoss(salvaged.replay.last, loss);
  if (problems.length > 0 && !isOnlyVoter) {
    const message = `If the other nodes have a leader, stop here: they have all committed writes, and ${node} can rejoin them.`;
    await print(message);
  }
  if (identity.fencedBy !== undefined) {
    const { id: peer, address: peerAddress } = identity.fencedBy;
    await print(
      `${node} has stopped serving this data, because it is a member of the cluster of ${peer} at ${peerAddress}. Continue only to abandon that cluster, and stop its nodes first.`,
    );
  }
  await printRecoveryPlan(salvaged, identity, isOnlyVoter);
  rebaseForNewCluster(store, configuration.origin, aboveRev);
  if (aboveRev !== undefined) await print(`The new cluster starts above revision ${store.rev}.`);
  if (!isConfirmed) {
    await print('\nNothing was changed. Run it again with --yes to recover.');
    return 0;
  }
  const newClusterId = identity.recovering === undefined ? successorClusterId(identity) : cluster;
  const { peers, removed, outvoted, lost, soleFounder, fencedBy, absent, recovering, ...carriedOver } =
    identity;
  const { list = cluster, left: previousCluster = list, ...retainedFields } = carriedOver;
  const newIdentity = { ...retainedFields, left: previousCluster, cluster: newClusterId, level: store.level };
  const corruptSegment = recovering?.corruptSegment ?? (loss && basename(loss.location.path));
  // The next steps erase the evidence of corruption. If they are interrupted, the `recovering` marker keeps the node
  // from starting, and makes the next run repeat them.
  directory.writeIdentity({
    ...newIdentity,
    recovering: corruptSegment === undefined ? {} : { corruptSegment },
  });
  rewriteAsSoleMember(directory, salvaged, store, { id: node, address });
  const keptFiles = removeObsoleteSegments(REAL_FILE_SYSTEM, directory, corruptSegment);
  directory.writeIdentity(newIdentity);
  if (keptFiles.length > 0) await print(`\nThe damaged files are kept: ${keptFiles.join(', ')}`);
  await print(`\n${node} is the only member of cluster ${newClusterId} now: start it as before.`);
  return 0;
}

async function printLogLoss(index: number, { last, commit }: LogLoss): Promise<void> {
  if (last <= index) {
    await print(`Its log is intact up to entry ${index}. No entry can be read after the damage.`);
    return;
  }
  await print(`Its log is intact up to entry ${index}. The entries after that, up to ${last}, are lost.`);
  const message =
    commit > index
      ? `Those up to ${commit} were committed: acknowledged writes are lost.`
      : 'Nothing shows that any of them was committed. If the power failed, they were probably never acknowledged.';
  await print(message);
}

async function printRecoveryPlan(
  { replay, configuration }: SalvageResult,
  { node, cluster }: DirectoryIdentity,
  isOnlyVoter: boolean,
): Promise<void> {
  const { last: index, lastTerm: term, commit } = replay;
  const { voters, nodes } = configuration;
  const others = Object.keys(nodes).filter(id => id !== node);
  const uncommittedCount = index - commit;
  await print(
    `${node} at ${getOwn(nodes, node)}, of cluster ${cluster}; its voters are ${voters.join(', ')}.`,
  );
  await print(
    `Its log ends with entry ${index} of term ${term}; it knows that the entries up to ${commit} are committed.`,
  );
  if (uncommittedCount > 0) {
    const entries = formatCount(uncommittedCount, 'entry', 'entries');
    await print(`${entries} after that may or may not have been committed: all are kept.`);
  }
  if (!isOnlyVoter)
    await print(
      'Any writes that only other nodes have are lost. This node cannot tell whether there are any.',
    );
  if (isOnlyVoter && others.length === 0) return;
  const removed = others.join(', ') || 'no other node';
  await print(`Removed from the cluster: ${removed}. Never start a removed node again with its old data.`);
}

/** The state after all entries of the log, committed or not. */
function replayedStore({ snapshot, replay }: SalvageResult): Store {
  const store = snapshot?.state ?? new Store();
  store.history.setBounds(DEFAULT_HISTORY);
  for (const { index, command } of replay.entries)
    if (index > (snapshot?.head.index ?? 0) && isCommand(command)) apply(store, command);
  return store;
}

/**
 * Replaces the log with a snapshot of the salvaged state, in a single-node cluster, so that future members never need
 * the old entries.
 */
function rewriteAsSoleMember(
  directory: DataDirectory,
  { term, end }: SalvageResult,
  store: Store,
  { id, address }: NodeAddress,
): void {
  // Use a new origin, so that clusters recovered from two copies of one node can be told apart.
  const origin = randomBytes(8).toString('hex');
  const configuration = configurationOf({ nodes: { [id]: address }, voters: [id], origin });
  const base = { index: end + 1, term };
  seedDirectory(directory, { ...base, configuration, base }, store);
}

/** A new, unique id for the cluster that replaces the old one. */
function successorClusterId({ node, cluster }: DirectoryIdentity): string {
  return hash('sha256', `${cluster} survived by ${node}`).slice(0, 16);
}
