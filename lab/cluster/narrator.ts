import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { LogView } from '../../src/replica/view.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import { diffViews, firstReplacedIndex, type ObservedView, termAt, type ViewChange } from './view-changes.ts';

/** Longer than the interval between a node's reports, so that all nodes have reported on one event before it is told. */
const QUIET_MS = 300;
/** An election is told after this long, even if the cluster never comes to rest. */
const MAX_DELAY_MS = 1_000;

const EMPTY_LOG: LogView = { base: 0, snapshot: 0, commit: 0, last: 0, entries: [] };

/** Within a term, each of these leads to the next. */
const CAUSAL_ORDER: readonly (ViewChange['kind'] | 'follows')[] = [
  'stands',
  'vote',
  'leader',
  'follows',
  'log',
  'members',
  'snapshot',
];

interface Line {
  readonly id: string;
  readonly term: number;
  readonly kind: (typeof CAUSAL_ORDER)[number];
  readonly text: string;
  /** Set on a candidacy, but not on a request for pre-votes. */
  readonly election?: number;
}

/**
 * Tells elections and writes as a few lines of text, from the nodes' reports. Nodes report independently, so the lines
 * are collected until the cluster is at rest, and then put in causal order. A stream of writes is summarised when it
 * ends, so that it does not flood the prompt.
 */
export class Narrator {
  readonly #clock: Clock;
  readonly #print: (lines: readonly string[]) => void;
  readonly #views = new Map<string, ObservedView>();
  /** For each node with writes that are not told yet, its view before the first of them. */
  readonly #viewsBeforeWrites = new Map<string, ObservedView>();
  #lines: Line[] = [];
  /** A restarted leader learns again what is committed, which is no news. */
  #toldCommitIndex = 0;
  #hasTold = false;
  #quietTimer: Timer | undefined;
  #maxDelayTimer: Timer | undefined;

  constructor(clock: Clock, print: (lines: readonly string[]) => void) {
    this.#clock = clock;
    this.#print = print;
  }

  hasViewOf(id: string): boolean {
    return this.#views.has(id);
  }

  onView(id: string, view: ObservedView): void {
    const before = this.#views.get(id) ?? this.#viewBeforeFirstReport(view);
    this.#views.set(id, view);
    const lines = [...changesOf(id, before, view)];
    const hasWrites = progressOf(before) !== progressOf(view);
    if (lines.length === 0 && !hasWrites) return;
    this.#lines.push(...lines);
    if (hasWrites && !this.#viewsBeforeWrites.has(id)) this.#viewsBeforeWrites.set(id, before);
    this.#quietTimer?.stop();
    this.#quietTimer = this.#clock.after(QUIET_MS, () => this.#flush());
    if (lines.some(({ kind }) => kind !== 'snapshot'))
      this.#maxDelayTimer ??= this.#clock.after(MAX_DELAY_MS, () => this.#tell(this.#takeLines()));
  }

  /** A founder's first report may come after its election, which is still told. Any later node has started empty. */
  #viewBeforeFirstReport(view: ObservedView): ObservedView {
    // A fixed leader is not elected.
    const unelected: ObservedView =
      view.votedFor === null ? view : { ...view, role: 'follower', votedFor: null };
    if (this.#hasTold) return { ...unelected, rev: 0, ...(view.log && { log: EMPTY_LOG }) };
    this.#toldCommitIndex = Math.max(this.#toldCommitIndex, view.log?.commit ?? 0);
    return unelected;
  }

  /** Tells everything that has been reported so far. */
  #flush(): void {
    this.#tell([...this.#takeLines(), ...this.#takeWrites(), ...this.#takeSnapshotLines()]);
  }

  #tell(lines: readonly string[]): void {
    if (lines.length === 0) return;
    this.#hasTold = true;
    this.#print(lines.map(escapeInvisible));
  }

  /** The latest snapshot of each node. */
  #takeSnapshotLines(): string[] {
    const snapshots = this.#lines.filter(({ kind }) => kind === 'snapshot');
    this.#lines = this.#lines.filter(({ kind }) => kind !== 'snapshot');
    return [...new Map(snapshots.map(({ id, text }) => [id, text])).values()];
  }

  /** All lines but those about snapshots, which belong to the writes. */
  #takeLines(): string[] {
    this.#maxDelayTimer?.stop();
    this.#maxDelayTimer = undefined;
    const lines = this.#lines.filter(({ kind }) => kind !== 'snapshot');
    this.#lines = this.#lines.filter(({ kind }) => kind === 'snapshot');
    const rankOf = ({ kind }: Line) => CAUSAL_ORDER.indexOf(kind);
    // A node that asks for pre-votes is worth a line only while nothing comes of it.
    const hasElection = lines.some(({ kind }) => kind === 'vote');
    return lines
      .filter(({ kind, election }) => !(hasElection && kind === 'stands' && election === undefined))
      .sort((a, b) => a.term - b.term || rankOf(a) - rankOf(b) || a.id.localeCompare(b.id))
      .map(({ text }) => text);
  }

  #takeWrites(): string[] {
    const appends: string[] = [];
    const commits: string[] = [];
    /** The nodes that have stored the same thing share a line. */
    const storers = new Map<string, string[]>();
    for (const [id, before] of [...this.#viewsBeforeWrites].sort(([a], [b]) => a.localeCompare(b))) {
      const after = this.#views.get(id) ?? before;
      const { log, role, term } = after;
      let stored: string | undefined;
      if (log === undefined || before.log === undefined) stored = describeApplied(before, after);
      else {
        const first = Math.max(firstNewIndex(before.log, log), (after.sentSnapshot ?? 0) + 1);
        if (first <= log.last && role === 'leader' && termAt(log, log.last) === term)
          appends.push(`${id} appends ${describeRange(first, log.last)}${describeContents(log, first)}`);
        else if (first <= log.last) stored = describeRange(first, log.last);
        if (role === 'leader' && log.commit > this.#toldCommitIndex) {
          const range = describeRange(this.#toldCommitIndex + 1, log.commit);
          commits.push(`${id} commits ${range}, which a majority has stored`);
          this.#toldCommitIndex = log.commit;
        }
      }
      if (stored !== undefined) storers.set(stored, [...(storers.get(stored) ?? []), id]);
    }
    this.#viewsBeforeWrites.clear();
    const hasLogs = [...this.#views.values()].some(({ log }) => log !== undefined);
    const verbs = hasLogs ? ['stores', 'store'] : ['applies', 'apply'];
    const stores = [...storers].map(
      ([stored, ids]) => `${ids.join(', ')} ${verbs[ids.length === 1 ? 0 : 1]} ${stored}`,
    );
    return [...appends, ...stores, ...commits];
  }
}

function* changesOf(id: string, before: ObservedView, after: ObservedView): Generator<Line> {
  const { term, leader, votedFor } = after;
  for (const change of diffViews(id, before, after)) yield { ...change, id, term };
  const isNewLeader = leader !== null && (leader !== before.leader || term !== before.term);
  // That a voter follows the winner goes without saying.
  if (isNewLeader && leader !== id && leader !== votedFor)
    yield { id, term, kind: 'follows', text: `${id} follows ${leader} in term ${term}` };
}

/** Changes whenever a node stores or commits a write. */
function progressOf({ log, rev }: ObservedView): string {
  return log === undefined ? `${rev}` : `${log.last} ${termAt(log, log.last)} ${log.commit}`;
}

function firstNewIndex(before: LogView, after: LogView): number {
  return firstReplacedIndex(before, after) ?? before.last + 1;
}

function describeRange(first: number, last: number): string {
  return first === last ? `entry ${first}` : `entries ${first} to ${last}`;
}

/** What the entries from `first` on contain, if they are few. */
function describeContents({ last, entries }: LogView, first: number): string {
  const count = last - first + 1;
  const texts = entries.slice(-count).map(([, text]) => text);
  return count > 2 || texts.length < count || texts.includes('') ? '' : `: ${texts.join('; ')}`;
}

/** The writes that a node without a log has applied. */
function describeApplied(before: ObservedView, after: ObservedView): string | undefined {
  const count = after.rev - before.rev;
  if (count !== 1) return count > 1 ? `${count} writes` : undefined;
  if (after.size < before.size) return 'a removal';
  const oldValues = new Map(before.keys);
  const changed = after.keys.find(([key, value]) => oldValues.get(key) !== value);
  return changed === undefined ? 'a write' : `set ${changed.join(' ')}`;
}
