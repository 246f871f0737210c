/*
 * A mistake often shows first in a check that aims at something else. So the hint is chosen here, from the recording, and
 * not from the name of the check.
 */
import { slowdownFactor } from './deadline.ts';
import type { ClientOperation, Contradiction, OutdatedRead } from './history.ts';
import { describeState, type Recording, type StateChange } from './recording.ts';

/** The usual causes of each symptom, the most likely first. */
export const ADVICE = {
  'lost-write':
    'A node votes only for a candidate whose log is at least as up to date as its own (§5.4.1). A follower checks prevLogIndex and prevLogTerm, and deletes only entries that conflict (§5.3). Entries are on disk before they are acknowledged, and are read back at startup. A leader acknowledges a write only if its own entry was committed at that index.',
  'early-commit':
    'A leader commits only an entry of its current term that a majority has stored. Earlier entries are committed along with it (§5.4.2). Nodes apply entries only up to commitIndex.',
  'foreign-entry':
    'A follower rejects AppendEntries, heartbeats included, unless its entry at prevLogIndex has prevLogTerm. It deletes an entry that conflicts with a new one, and all that follow, on disk too. It raises commitIndex no further than the last entry that the message covers (§5.3). It rejects messages of an earlier term (§5.1).',
  'missing-entry':
    'A follower rejects AppendEntries unless its entry at prevLogIndex has prevLogTerm, and replaces entries that conflict (§5.3). It applies each committed entry once, in order. A snapshot replaces the state and lastApplied together (§7).',
  'follower-read': 'A node that is not the leader rejects a get without "read":"stale", or forwards it (§8).',
  'deposed-read':
    'Before the leader answers a get, a majority must respond to a heartbeat that was sent after the request arrived (§8).',
  'early-read':
    'A new leader does not know what is committed until it has committed an entry of its own term. Let reads wait until that entry is applied (§8). If they do, check the election restriction (§5.4.1).',
  'no-order':
    'Apply each committed entry once, in log order, and reply to a write only after applying it. Protect the state with a lock.',
  'no-fixed-leader': 'Until you implement elections, the first node in --nodes reports the role "leader".',
  'no-candidate':
    'A follower that hears from no leader for a random timeout starts an election, and so does a candidate whose election times out (§5.2). With PreVote, check when a pre-vote is granted.',
  'no-winner':
    "Draw a new random timeout for each election, and clear votedFor in each new term (§5.2). Grant a vote if the candidate's last term is later, or if it is equal and its log is at least as long (§5.4.1). A candidate counts its own vote, and does not wait for nodes that are down.",
  'two-votes':
    'A node votes once per term, and a candidate has voted for itself. Only a later term clears votedFor. A candidate needs more than half of all voters. It counts each once, only votes of its current term, and no pre-votes. A leader that adopts a later term becomes a follower (§5.1, §5.2).',
  'forgotten-vote':
    'Write currentTerm and votedFor to disk before replying to RequestVote, and read both back at startup (Figure 2). A node grants its vote only if votedFor is empty or names that candidate.',
  'unstable-leader':
    'A new leader sends heartbeats at once, and then every 50 to 100 ms. Each AppendEntries of the current term resets the election timer, even if it is rejected. One slow peer must not hold up the heartbeats to the others.',
  'no-commit':
    'The leader commits what a majority has stored, itself included, and does not wait for the other nodes. After a rejection it lowers nextIndex and retries, and after an error it reconnects (§5.3). A leader that sees a later term steps down (§5.1).',
  'no-read':
    'A read needs the responses of only a majority, the leader included. Wake waiting reads when a response arrives and when an entry is applied (§8).',
  'read-needs-write':
    'Reads wait for an entry of the current term, but nothing appends one. Let each new leader append a no-op, or put reads in the log (§8).',
  lagging:
    'After a rejection the leader lowers nextIndex and retries, and after an error it reconnects. The follower replaces entries that conflict, and applies entries up to leaderCommit (§5.3). A node that sees a later term becomes a follower (§5.1).',
} as const;

export type Symptom = keyof typeof ADVICE;

export interface Diagnosis {
  readonly symptom: Symptom;
  /** The facts that point to the symptom, in whole sentences. */
  readonly observed: string;
}

/** Roles are polled, so a change is recorded up to this much later. */
const ROLE_LAG_MS = 150;
/** How far a diagnosis looks back. It is shorter than the liveness timeout, so it sees only the wait that failed. */
const RECENT_MS = 8_000;
/** With this many elections within one timeout, no leader lasts long enough to be the problem. */
const UNSTABLE_ELECTIONS = 4;

function describeAt(recording: Recording, node: string, at?: number): string {
  return describeState(recording.stateOf(node, at) ?? { role: 'down' });
}

function restartedBetween({ states }: Recording, from: number, to: number): string[] {
  const starts = states.filter(({ role, at }) => role === 'starting' && at > from && at < to);
  return [...new Set(starts.map(({ node }) => node))].sort();
}

function describeRestarts(nodes: readonly string[]): string {
  return `${nodes.length === 0 ? 'No node' : nodes.join(', ')} restarted in between.`;
}

/** The changes of state during the wait that has just timed out. */
function recentStates({ states, now }: Recording): StateChange[] {
  return states.filter(({ at }) => at > now - RECENT_MS * slowdownFactor());
}

export function diagnoseContradiction(recording: Recording, { outdated }: Contradiction): Diagnosis {
  if (outdated === undefined)
    return { symptom: 'no-order', observed: 'The contradiction is not just one outdated read.' };
  const { read, witness } = outdated;
  const { operations } = recording;
  // A node that has committed a later write has applied everything before it, so its read was not merely stale.
  const followsCommit = ({ node, start }: ClientOperation) =>
    operations.some(
      write =>
        write.op === 'set' &&
        write.ok &&
        write.node === node &&
        write.start >= (witness.end ?? 0) &&
        (write.end ?? 0) <= start,
    );
  const isLost = operations.some(
    other =>
      other.op === 'get' &&
      other.ok &&
      other.key === read.key &&
      other.value === read.value &&
      followsCommit(other),
  );
  return isLost ? diagnoseLoss(recording, outdated) : diagnoseStaleRead(recording, outdated);
}

function diagnoseLoss(recording: Recording, { read, witness }: OutdatedRead): Diagnosis {
  const { node, end = 0 } = witness;
  if (witness.op === 'stale get') {
    const isLeader = recording.stateOf(node, end)?.role === 'leader';
    const observed = `${node} had applied the write as ${describeAt(recording, node, end)}, but a later leader does not have it.`;
    const write = recording.operations.find(({ op, value }) => op === 'set' && value === witness.value);
    if (!write?.ok) return { symptom: isLeader ? 'early-commit' : 'foreign-entry', observed };
  }
  const wasAway =
    node !== read.node &&
    (recording.stateOf(read.node, end)?.role === 'down' || recording.wereSeparated(node, read.node, end));
  const restarted = restartedBetween(recording, end, read.start);
  const facts = [
    'The write is lost: it is still missing after a later write was committed.',
    `${node} ${witness.op === 'set' ? 'acknowledged the write' : 'returned its value'} as ${describeAt(recording, node, end)}.`,
    node === read.node
      ? `It no longer has the value${restarted.includes(node) ? ' after its restart' : ''}.`
      : `Later, ${read.node} did not have the value as ${describeAt(recording, read.node, read.end)}.`,
    ...(wasAway ? [`${read.node} was down or cut off from ${node} at the time of the write.`] : []),
    describeRestarts(restarted),
  ];
  return { symptom: 'lost-write', observed: facts.join(' ') };
}

function diagnoseStaleRead(recording: Recording, { read }: OutdatedRead): Diagnosis {
  const { node, start, end = start } = read;
  const state = [start, end, end + ROLE_LAG_MS]
    .map(at => recording.stateOf(node, at))
    .find(found => found?.role === 'leader');
  if (state === undefined)
    return { symptom: 'follower-read', observed: `${node} answered as ${describeAt(recording, node, end)}.` };
  const successor = recording.states.find(
    ({ role, term = 0, at }) => role === 'leader' && term > (state.term ?? 0) && at < end,
  );
  const answer = `${node} answered as ${describeState(state)}`;
  if (successor !== undefined)
    return {
      symptom: 'deposed-read',
      observed: `${answer}, after ${successor.node} had become ${describeState(successor)}.`,
    };
  return { symptom: 'early-read', observed: `${answer}, before it had acknowledged any write in that role.` };
}

/** `reads` are stale reads of one key with different values. */
export function diagnoseDifference(recording: Recording, reads: readonly ClientOperation[]): Diagnosis {
  const { operations, now } = recording;
  const writeOf = (read: ClientOperation) =>
    operations.find(({ op, value }) => op === 'set' && value === read.value);
  // The leader may itself be the node that is wrong, so its value decides nothing.
  for (const read of reads) {
    const write = writeOf(read);
    if (write === undefined || write.ok) continue;
    const restart = restartedBetween(recording, write.start, now).includes(read.node)
      ? ` ${read.node} has restarted since.`
      : '';
    const observed = `${read.node} has applied a write that ${write.node} never acknowledged, and that the other node does not have.${restart}`;
    return { symptom: 'foreign-entry', observed };
  }
  const [behind] = reads.toSorted((a, b) => (writeOf(a)?.start ?? 0) - (writeOf(b)?.start ?? 0));
  return {
    symptom: 'missing-entry',
    observed: `${behind?.node} lacks a committed write, although it has applied later ones.`,
  };
}

export function diagnoseNoLeader(
  recording: Recording,
  ids: readonly string[],
  hasElections: boolean,
): Diagnosis {
  if (!hasElections) return { symptom: 'no-fixed-leader', observed: 'This stage has no elections.' };
  const terms = new Set(
    recentStates(recording).flatMap(({ node, term }) => (ids.includes(node) ? (term ?? []) : [])),
  );
  if (terms.size < UNSTABLE_ELECTIONS)
    return { symptom: 'no-candidate', observed: 'Their terms have stopped rising.' };
  return { symptom: 'no-winner', observed: `They went through ${terms.size} terms without a winner.` };
}

export function diagnoseTwoLeaders(
  recording: Recording,
  leaders: readonly string[],
  term: number,
): Diagnosis {
  const first = recording.states.find(state => state.role === 'leader' && state.term === term);
  const voters = restartedBetween(recording, first?.at ?? 0, recording.now).filter(
    id => !leaders.includes(id),
  );
  if (voters.length === 0) return { symptom: 'two-votes', observed: 'No voter restarted in between.' };
  return { symptom: 'forgotten-vote', observed: describeRestarts(voters) };
}

/** `last` is the last of a series of failed attempts at the leader. */
export function diagnoseFailure(
  recording: Recording,
  last: ClientOperation,
  readsAfterWrite: boolean,
): Diagnosis {
  if (readsAfterWrite)
    return { symptom: 'read-needs-write', observed: 'The same read succeeded after one write.' };
  const elections = recentStates(recording).filter(({ role }) => role === 'leader').length;
  if (elections >= UNSTABLE_ELECTIONS)
    return { symptom: 'unstable-leader', observed: `A leader was elected ${elections} times meanwhile.` };
  const observed = `${last.node} is ${describeAt(recording, last.node)}.`;
  return { symptom: last.op === 'set' ? 'no-commit' : 'no-read', observed };
}

export function diagnoseLag(recording: Recording, lagging: readonly string[], leader: string): Diagnosis {
  const states = [...new Set([leader, ...lagging])].map(id => `${id} is ${describeAt(recording, id)}.`);
  return { symptom: 'lagging', observed: states.join(' ') };
}
