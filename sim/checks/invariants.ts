import { encodeEntryLine } from '../../server/disk/record.ts';
import { type Configuration, isConfiguration, NO_CONFIGURATION } from '../../src/raft/configuration.ts';
import type { Entry, Position } from '../../src/raft/log.ts';
import type { State } from '../../src/raft/state.ts';
import type { Raft } from '../../stages/8-membership/raft.ts';
import type { SimNode } from '../world/sim-node.ts';
import type { Ledger } from './ledger.ts';
import { entryKey } from './ledger.ts';
import type { MessageChecker } from './message-checker.ts';
import { violated } from './violation.ts';

/** The maximum messages and bytes that a leader may have in flight to one node. The last batch may exceed the window. */
const MAX_IN_FLIGHT_MESSAGES = 128;
const MAX_IN_FLIGHT_BYTES = 6.5 * 1_048_576;

/** The last known state of one process. */
interface TrackedNode {
  incarnation: number;
  term: number;
  commit: number;
  applied: number;
  /** The term of every entry in the node's log. Entry n is at position n - 1. */
  readonly terms: number[];
  /** The term in which the node is the leader; 0 while it is not. */
  leaderTerm: number;
  /** The latest term in which the node has campaigned. */
  campaignTerm: number;
}

/** The content of an entry: the checksum of its record, and the term of the entry before it. */
interface EntryFingerprint {
  readonly checksum: string;
  readonly prevTerm: number;
  /** Set for a configuration entry. */
  readonly configuration: Configuration | undefined;
}

/**
 * Checks Raft's safety properties after every callback: the five of Figure 3, and some more. It reads each node's disk
 * directly, and derives the membership from the logs, so a buggy node cannot hide a violation by misreporting its state.
 */
export class Invariants {
  /** Counts of elections, of logs replaced by a snapshot, and of committed configurations. */
  elections = 0;
  restores = 0;
  configurations = 0;
  readonly #ledger: Ledger;
  readonly #nodes: readonly SimNode[];
  readonly #messageChecker: MessageChecker;
  readonly #tracked = new Map<string, TrackedNode>();
  readonly #leaders = new Map<number, string>();
  readonly #fingerprints = new Map<number, EntryFingerprint>();
  /** The indexes at which any node's log has a configuration entry, in ascending order. */
  #configIndexes: readonly number[] = [];
  /** The latest committed configuration as of index `last`. */
  #committed = { last: 0, configuration: NO_CONFIGURATION };
  readonly #newConfigEntries: Entry[] = [];
  readonly #hashes = new Map<number, string>();

  constructor(ledger: Ledger, nodes: readonly SimNode[], messageChecker: MessageChecker) {
    this.#ledger = ledger;
    this.#nodes = nodes;
    this.#messageChecker = messageChecker;
  }

  check(node: SimNode): void {
    const { raft, replica } = node;
    if (raft === undefined || replica === undefined) return;
    const { state } = raft;
    const tracked = this.#trackedStateOf(node);
    if (state.term < tracked.term)
      violated('terms never decrease', `${node.id}: ${state.term} after ${tracked.term}`);
    tracked.term = state.term;
    this.#checkLog(node, raft, tracked);
    if (state.role === 'candidate' || state.role === 'leader') this.#checkCampaign(node.id, state, tracked);
    if (state.role === 'leader') this.#checkLeader(node, raft, tracked);
    else tracked.leaderTerm = 0;
    if (state.commitIndex !== tracked.commit) this.#checkCommit(node, raft, tracked);
    for (const entry of this.#newConfigEntries.splice(0))
      this.#checkMembershipChange(node.id, entry, tracked.terms);
    // While a node loads a snapshot, it has applied nothing.
    if (state.lastApplied !== tracked.applied && state.lastApplied > 0) {
      tracked.applied = state.lastApplied;
      this.checkHash(node.id, state.lastApplied, replica.store.hash);
    }
  }

  #trackedStateOf({ id, incarnation }: SimNode): TrackedNode {
    const tracked = this.#tracked.get(id);
    if (tracked?.incarnation === incarnation) return tracked;
    const initial = {
      incarnation,
      term: 0,
      commit: 0,
      applied: 0,
      terms: [],
      leaderTerm: 0,
      campaignTerm: 0,
    };
    this.#tracked.set(id, initial);
    return initial;
  }

  /** Log Matching: two entries with the same index and term are equal, and so are all entries before them. */
  #checkLog(node: SimNode, { state }: Raft, { terms, leaderTerm }: TrackedNode): void {
    const { id, durable } = node;
    const { log } = state;
    const { index: last, term: lastTerm } = log.last;
    if (durable.base > log.base.index) {
      const message = `${id}: its log on disk starts after ${durable.base}, but its log in memory after ${log.base.index}`;
      violated('the log on disk starts no later than the log in memory', message);
    }
    if (last === terms.length && lastTerm === (terms[last - 1] ?? 0)) return;
    const { base } = log;
    let commonLength = Math.min(last, terms.length);
    while (commonLength > base.index && terms[commonLength - 1] !== log.termAt(commonLength))
      commonLength -= 1;
    if (leaderTerm === state.term && state.role === 'leader' && commonLength < terms.length) {
      violated(
        'Leader Append-Only (Figure 3)',
        `${id} removed ${commonLength + 1} from its log while it led ${leaderTerm}`,
      );
    }
    terms.length = commonLength;
    if (commonLength <= base.index && base.index > 0) this.#checkBase(id, base, terms);
    for (const entry of node.entries(terms.length + 1, last)) {
      this.#checkLogMatching(id, entry, terms.at(-1) ?? 0);
      terms.push(entry.term);
    }
    this.#checkConfiguration(id, state, terms);
  }

  /**
   * A node uses the latest configuration in its log. If that entry is truncated, it uses the one before (§6). If a snapshot
   * covers the entry, the configuration comes from the snapshot.
   */
  #checkConfiguration(
    id: string,
    { log, configuration, configurationIndex, quorum }: State,
    terms: readonly number[],
  ) {
    const index = this.#latestConfigIndex(terms);
    const isSame =
      index > log.base.index ? configurationIndex === index : configurationIndex <= log.base.index;
    const { voters, old = [] } = this.#configurationAt(index, terms) ?? configuration;
    const hasVoters =
      haveSameMembers(configuration.voters, voters) && haveSameMembers(configuration.old ?? [], old);
    if (isSame && hasVoters && haveSameMembers(quorum.voters, [...new Set([...voters, ...old])])) return;
    const message = `${id} counts ${quorum.voters} by ${JSON.stringify(configuration)} of entry ${configurationIndex}; its log has one at ${index}`;
    violated('a node uses the latest configuration in its log (§6)', message);
  }

  /** All entries that a snapshot covers are committed. */
  #checkBase(id: string, { index, term }: Position, terms: number[]): void {
    if (this.#ledger.entryAt(index)?.term !== term) {
      violated(
        'a snapshot covers only committed entries',
        `${id} has a snapshot up to entry ${index} of term ${term}, but only ${this.#ledger.lastIndex} entries are committed`,
      );
    }
    for (let offset = 0; offset < index; offset += 1)
      terms[offset] = this.#ledger.entryAt(offset + 1)?.term ?? 0;
  }

  #checkLogMatching(id: string, entry: Entry, prevTerm: number): void {
    const { index, term, command } = entry;
    const key = entryKey(index, term);
    const checksum = encodeEntryLine(entry).slice(0, 8);
    const fingerprint = this.#fingerprints.get(key);
    if (fingerprint === undefined) {
      const configuration = isConfiguration(command) ? command : undefined;
      this.#fingerprints.set(key, { checksum, prevTerm, configuration });
      if (configuration !== undefined) {
        this.#configIndexes = [...new Set([...this.#configIndexes, index])].sort((a, b) => a - b);
        this.#newConfigEntries.push(entry);
      }
      this.#ledger.recordAppend(entry);
    } else if (fingerprint.checksum !== checksum || fingerprint.prevTerm !== prevTerm) {
      violated('Log Matching (Figure 3)', `entry ${index} of term ${term} at ${id} differs from another's`);
    }
  }

  /** The latest configuration, committed or not, in the log whose entries have these terms (§6). */
  #configurationIn(terms: readonly number[]): Configuration {
    return this.#configurationAt(this.#latestConfigIndex(terms), terms) ?? NO_CONFIGURATION;
  }

  /** The index of the last configuration in a log with these terms; 0 if there is none. */
  #latestConfigIndex(terms: readonly number[]): number {
    return this.#configIndexes.findLast(index => this.#configurationAt(index, terms) !== undefined) ?? 0;
  }

  #configurationAt(index: number, terms: readonly number[]): Configuration | undefined {
    const term = terms[index - 1];
    return term === undefined ? undefined : this.#fingerprints.get(entryKey(index, term))?.configuration;
  }

  /**
   * Only a voter campaigns, and so only a voter is elected. A node remains one until it knows that its removal is
   * committed (thesis §4.2.2).
   */
  #checkCampaign(id: string, { term, commitIndex }: State, tracked: TrackedNode): void {
    if (tracked.campaignTerm === term) return;
    tracked.campaignTerm = term;
    const { terms } = tracked;
    const committedIndex = this.#latestConfigIndex(terms.slice(0, commitIndex));
    const voters = this.#configIndexes
      .filter(index => index >= committedIndex)
      .flatMap(index => this.#configurationAt(index, terms) ?? [])
      .flatMap(({ voters, old = [] }) => [...voters, ...old]);
    if (!voters.includes(id))
      violated(
        'only a voter campaigns',
        `${id} campaigns in term ${term}, and the voters are ${[...new Set(voters)]}`,
      );
  }

  #checkLeader({ id }: SimNode, { state }: Raft, tracked: TrackedNode): void {
    const { term, progress } = state;
    if (tracked.leaderTerm !== term) {
      tracked.leaderTerm = term;
      this.elections += 1;
      const other = this.#leaders.get(term);
      if (other !== undefined)
        violated('Election Safety (Figure 3)', `${other} and ${id} have both led term ${term}`);
      this.#leaders.set(term, id);
      this.#checkVotes(id, term, this.#configurationIn(tracked.terms));
      this.#checkCompleteness(id, term, tracked.terms);
    }
    for (const [peer, { inFlight, inFlightBytes }] of progress) {
      if (inFlight <= MAX_IN_FLIGHT_MESSAGES && inFlightBytes <= MAX_IN_FLIGHT_BYTES) continue;
      violated(
        'queues are bounded',
        `${id} has ${inFlight} messages of ${inFlightBytes} bytes in flight to ${peer}`,
      );
    }
  }

  /**
   * A leader changes the membership only after it has committed its no-op, one change at a time, and through a joint
   * configuration (§6).
   */
  #checkMembershipChange(id: string, { index, term }: Entry, terms: readonly number[]): void {
    const to = this.#configurationAt(index, terms);
    if (to === undefined || index === 1) return;
    const previousIndex = this.#latestConfigIndex(terms.slice(0, index - 1));
    const from = this.#configurationAt(previousIndex, terms) ?? NO_CONFIGURATION;
    const message = `${id} appends ${JSON.stringify(to)} after ${JSON.stringify(from)}`;
    const isPreviousCommitted = this.#ledger.entryAt(previousIndex)?.term === terms[previousIndex - 1];
    if (!isPreviousCommitted) violated('one membership change at a time', message);
    if (!this.#ledger.terms.has(term)) {
      violated('no membership change before the no-op is committed', message);
    }
    const isValidTransition =
      to.old !== undefined
        ? from.old === undefined && haveSameMembers(to.old, from.voters)
        : haveSameMembers(to.voters, from.voters);
    if (!isValidTransition) violated('voters change through a joint configuration', message);
  }

  /**
   * A leader has durable votes from a majority of its configuration, and of both parts of a joint one. A higher term on
   * disk can stand in for the vote, since the node can then no longer vote in this term.
   */
  #checkVotes(id: string, term: number, configuration: Configuration): void {
    const votes = this.#nodes
      .filter(
        node => node.accountableDisk.voteIn(term) === id || this.#messageChecker.voteOf(node.id, term) === id,
      )
      .map(node => node.id);
    if (isQuorum(votes, configuration)) return;
    const { voters, old } = configuration;
    const sets = [voters, ...(old === undefined ? [] : [old])].map(set => set.join(', '));
    const message = `${id} leads term ${term} with the votes of ${votes.join(', ')}, and the voters are ${sets.join(' and before ')}`;
    violated('a leader was elected by a majority', message);
  }

  #checkCompleteness(id: string, term: number, terms: readonly number[]): void {
    for (let index = 1; index <= this.#ledger.lastIndex; index += 1) {
      const committed = this.#ledger.entryAt(index);
      // A delayed vote may elect a leader for an old term. That leader need not have entries committed in later terms.
      if (committed === undefined || committed.committedInTerm >= term) continue;
      if (terms[index - 1] === committed.term) continue;
      violated('Leader Completeness (Figure 3)', `${id} leads term ${term} without committed entry ${index}`);
    }
  }

  #checkCommit(node: SimNode, { state }: Raft, tracked: TrackedNode): void {
    const { id } = node;
    const { commitIndex, log, term } = state;
    if (commitIndex < tracked.commit)
      violated('the commit index never decreases', `${id}: ${commitIndex} after ${tracked.commit}`);
    const from = Math.max(tracked.commit, log.base.index) + 1;
    if (tracked.commit > 0 && log.base.index > tracked.commit) this.restores += 1;
    for (const entry of node.entries(from, commitIndex)) {
      if (!this.#ledger.commit(id, term, entry)) continue;
      if (isConfiguration(entry.command)) this.configurations += 1;
      this.#checkDurable(id, entry.index, this.#configurationIn(tracked.terms));
    }
    tracked.commit = commitIndex;
  }

  /** A committed entry is on the disks of a majority of the voters. Learners and removed nodes do not count. */
  #checkDurable(id: string, index: number, configuration: Configuration): void {
    if (index === 1) return; // the bootstrap configuration, which every initial member writes itself
    const entry = this.#ledger.entryAt(index);
    const holders = this.#nodes.filter(
      node => entry !== undefined && node.accountableDisk.hasEntry(index, entry),
    );
    const ids = holders.map(node => node.id);
    if (isQuorum(ids, configuration)) return;
    const details = `durable at ${ids.join(', ') || 'no node'}, in ${JSON.stringify(configuration)}`;
    violated(
      'nothing is committed before it is durable on a majority',
      `${id} has committed entry ${index}, ${details}`,
    );
  }

  checkHash(id: string, index: number, hash: string): void {
    const expected = this.#hashes.get(index);
    if (expected === undefined) this.#hashes.set(index, hash);
    else if (expected !== hash)
      violated('equal hashes at equal indexes', `${id} has ${hash} at ${index}, not ${expected}`);
  }

  /** At the end of a run: checks that every committed entry is on the disks of a majority. */
  checkAllDurable(): void {
    const { configuration } = this;
    for (let index = 1; index <= this.#ledger.lastIndex; index += 1)
      this.#checkDurable('the cluster', index, configuration);
  }

  /** The uncommitted configurations in the logs of all tracked nodes. */
  get uncommittedConfigurations(): readonly Configuration[] {
    const indexes = this.#configIndexes.filter(index => index > this.#ledger.lastIndex);
    return [...this.#tracked.values()].flatMap(({ terms }) =>
      indexes.flatMap(index => this.#configurationAt(index, terms) ?? []),
    );
  }

  get configuration(): Configuration {
    const { lastIndex: last } = this.#ledger;
    if (this.#committed.last !== last) {
      const terms = Array.from({ length: last }, (_, index) => this.#ledger.entryAt(index + 1)?.term ?? 0);
      this.#committed = { last, configuration: this.#configurationIn(terms) };
    }
    return this.#committed.configuration;
  }
}

function haveSameMembers(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every(id => b.includes(id));
}

/** Whether these nodes are a majority of the voters, and in a joint configuration also of the old voters. */
export function isQuorum(ids: readonly string[], { voters, old }: Configuration): boolean {
  const isMajority = (set: readonly string[]) => set.filter(id => ids.includes(id)).length > set.length / 2;
  return isMajority(voters) && (old === undefined || isMajority(old));
}
