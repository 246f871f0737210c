/** Describes how a node has changed between two of its reports. The page and the prompt use the same sentences. */
import type { LogView, NodeView } from '../../server/replica/view.ts';

/** A node's view, with what only an observer of its messages knows. */
export interface ObservedView extends NodeView {
  /** The last index of the latest snapshot that was sent to the node; 0 if none was. */
  readonly sentSnapshot?: number;
}

/** The step of Raft that causes a change. The page shows its line of code. */
export type Decision =
  | 'pre-vote'
  | 'campaign'
  | 'vote'
  | 'become-leader'
  | 'step-down'
  | 'truncate'
  | 'take-snapshot'
  | 'install-snapshot'
  | 'enter-joint'
  | 'leave-joint';

export interface ViewChange {
  readonly kind: 'stands' | 'vote' | 'leader' | 'log' | 'snapshot' | 'members';
  readonly decision: Decision;
  readonly text: string;
  /** The term of the election that this change belongs to. */
  readonly election?: number;
}

/** The events between two states of a node. */
export function* diffViews(id: string, before: ObservedView, after: ObservedView): Generator<ViewChange> {
  const { term } = after;
  if (after.votedFor !== null && (term !== before.term || after.votedFor !== before.votedFor)) {
    if (after.votedFor === id)
      yield {
        kind: 'stands',
        decision: 'campaign',
        text: `${id} is a candidate and asks for votes in term ${term}`,
        election: term,
      };
    else
      yield {
        kind: 'vote',
        decision: 'vote',
        text: `${id} votes for ${after.votedFor} in term ${term}`,
        election: term,
      };
  }
  if (after.role === 'pre-candidate' && before.role !== 'pre-candidate')
    yield { kind: 'stands', decision: 'pre-vote', text: `${id} asks whether it would get votes` };
  if (after.role === 'leader' && (before.role !== 'leader' || term !== before.term))
    yield { kind: 'leader', decision: 'become-leader', text: `${id} leads term ${term}`, election: term };
  if (before.role === 'leader' && after.role !== 'leader')
    yield { kind: 'leader', decision: 'step-down', text: `${id} no longer leads` };
  yield* diffLogs(id, before, after);
  if (after.role === 'leader') yield* diffVoters(id, before, after);
}

/** The events between two states of a lab's processes. A new process is no event. */
export function* diffProcesses(
  before: Readonly<Record<string, string>>,
  after: Readonly<Record<string, string>>,
): Generator<{ readonly kind: 'members' | 'repair' | 'fault'; readonly text: string }> {
  for (const [id, was] of Object.entries(before)) {
    const state = after[id];
    if (state === undefined) yield { kind: 'members', text: `${id} has left the cluster` };
    else if (state !== was)
      yield { kind: state === 'running' ? 'repair' : 'fault', text: `${id} is ${state}` };
  }
}

/** A joint configuration often comes and goes between two reports, but the log still has it. */
function* diffVoters(id: string, before: NodeView, after: NodeView): Generator<ViewChange> {
  const appended = after.log?.configurations?.filter(({ index }) => index > (before.log?.last ?? 0)) ?? [];
  let previous = votersOf(before);
  for (const configuration of [...appended, after]) {
    const voters = votersOf(configuration);
    const decision = configuration.old === undefined ? 'leave-joint' : 'enter-joint';
    if (voters !== previous) yield { kind: 'members', decision, text: `${id} needs a majority of ${voters}` };
    previous = voters;
  }
}

/** Completes "a majority of". */
export function votersOf({ voters = [], old }: Pick<NodeView, 'voters' | 'old'>): string {
  return old === undefined ? voters.join(', ') : `${old.join(', ')}, and of ${voters.join(', ')}`;
}

function* diffLogs(
  id: string,
  { log: before }: NodeView,
  { log: after, role, sentSnapshot }: ObservedView,
): Generator<ViewChange> {
  if (before === undefined || after === undefined) return;
  const replaced = firstReplacedIndex(before, after);
  if (replaced !== undefined) {
    const range = replaced === before.last ? `entry ${replaced}` : `entries ${replaced} to ${before.last}`;
    yield {
      kind: 'log',
      decision: 'truncate',
      text: `${id} removes ${range}, which its leader does not have`,
    };
  }
  if (after.snapshot <= before.snapshot) return;
  const isInstalled =
    sentSnapshot === undefined
      ? after.snapshot > before.commit && after.base === after.snapshot
      : sentSnapshot > before.snapshot;
  if (isInstalled)
    yield {
      kind: 'snapshot',
      decision: 'install-snapshot',
      text: `${id} is sent a snapshot up to entry ${after.snapshot}`,
    };
  // All nodes take snapshots about equally often, so only the leader's are shown.
  else if (role === 'leader')
    yield {
      kind: 'snapshot',
      decision: 'take-snapshot',
      text: `${id} makes a snapshot up to entry ${after.snapshot}`,
    };
}

/** The term of an entry, if the view still has it. */
export function termAt({ last, entries }: LogView, index: number): number | undefined {
  return entries[index - (last - entries.length + 1)]?.[0];
}

/**
 * The first entry that was removed from the log, or replaced by one of another term. A view has only the last entries,
 * and one that has left it does not count.
 */
export function firstReplacedIndex(before: LogView, after: LogView): number | undefined {
  for (let index = Math.max(before.commit, after.base) + 1; index <= before.last; index += 1) {
    const term = termAt(before, index);
    const newTerm = termAt(after, index) ?? term;
    if (term !== undefined && (index > after.last || newTerm !== term)) return index;
  }
  return undefined;
}
