import { isConfiguration } from '../../src/raft/configuration.ts';
import type { Chapters, LogCore } from '../../src/raft/core.ts';
import type { Entry, Position } from '../../src/raft/log.ts';
import type { State } from '../../src/raft/state.ts';
import { truncateText } from '../../src/wire/text.ts';
import type { Store } from '../state/store.ts';

export const MAX_VIEW_ENTRIES = 40;
export const MAX_VIEW_KEYS = 12;
export const MAX_VIEW_CHARACTERS = 40;

/** A log entry: its term, a short description, and for a `set` the truncated key and value. */
type EntryView = readonly [
  term: number,
  text: string,
  set?: { readonly key: string; readonly value: string },
];

/** A configuration entry. A joint one has the `old` voters, too. */
export interface ConfigurationView extends Position {
  readonly voters: readonly string[];
  readonly old?: readonly string[];
}

/** The tail of a log. */
export interface LogView {
  /** The index just before the first log entry. */
  readonly base: number;
  /** The last entry that the newest snapshot includes. */
  readonly snapshot: number;
  readonly commit: number;
  readonly last: number;
  /** The latest entries, up to `last`. */
  readonly entries: readonly EntryView[];
  /** The configurations among `entries`, if there are any. */
  readonly configurations?: readonly ConfigurationView[];
}

/** What a leader knows of a follower's log (Figure 2). An outside observer cannot always tell `nextIndex`. */
export interface ProgressView {
  readonly id: string;
  readonly matchIndex: number;
  readonly nextIndex: number | undefined;
}

/** What the lab's web page shows of a node. Its size is bounded. */
export interface NodeView {
  readonly role: State['role'];
  readonly term: number;
  readonly votedFor: string | null;
  readonly leader: string | null;
  /** From stage 6, on nodes that do not lead: the election timer, in ticks. */
  readonly timer?: { readonly elapsed: number; readonly timeout: number };
  /** From stage 4. */
  readonly log?: LogView;
  /** From stage 4, on a leader. */
  readonly progress?: readonly ProgressView[];
  /** The voters, and in a joint configuration the `old` voters, too. The other members are learners. */
  readonly voters?: readonly string[];
  readonly old?: readonly string[];
  readonly members?: readonly string[];
  readonly isRemoved?: boolean;
  /** The revision of the store, and the number of its keys. */
  readonly rev: number;
  readonly size: number;
  /** The first keys and their values, each truncated to `MAX_VIEW_CHARACTERS`. */
  readonly keys: readonly (readonly [key: string, value: string])[];
}

export function viewOf({ state, election, membership }: LogCore & Partial<Chapters>, store: Store): NodeView {
  const { role, term, votedFor, leader, configuration } = state;
  const { nodes, voters, old } = configuration;
  return {
    role,
    term,
    // Before there are elections, the fixed leader is stored as the vote of term 1. Show no vote, since none was cast.
    votedFor: election?.timer === undefined ? null : votedFor,
    leader,
    ...(election?.timer && role !== 'leader' && { timer: election.timer }),
    log: logView(state),
    ...(role === 'leader' && { progress: progressView(state) }),
    voters,
    ...(old && { old }),
    members: Object.keys(nodes),
    ...(membership?.isRemoved && { isRemoved: true }),
    ...keysView(store),
  };
}

export function progressView({ progress }: State): ProgressView[] {
  return Array.from(progress, ([id, { matchIndex, nextIndex }]) => ({ id, matchIndex, nextIndex }));
}

export function keysView(store: Store): Pick<NodeView, 'rev' | 'size' | 'keys'> {
  const keys: [string, string][] = [];
  for (const [key, { value }] of store.entries('')) {
    keys.push([truncateText(key, MAX_VIEW_CHARACTERS), truncateText(value, MAX_VIEW_CHARACTERS)]);
    if (keys.length === MAX_VIEW_KEYS) break;
  }
  return { rev: store.rev, size: store.size, keys };
}

/** The part of a log that survives a crash. */
export function durableLogView(state: State): LogView {
  return logViewUpTo(logView(state), Math.max(state.log.base.index, state.durableIndex));
}

/** A log without the entries after `last`. */
export function logViewUpTo(view: LogView, last: number): LogView {
  if (view.last <= last) return view;
  const entries = view.entries.slice(0, last - view.last);
  const configurations = view.configurations?.filter(({ index }) => index <= last);
  return {
    ...view,
    commit: Math.min(view.commit, last),
    last,
    entries,
    ...(configurations && { configurations }),
  };
}

function logView({ log, commitIndex, snapshot }: State): LogView {
  const last = log.last.index;
  const firstIndex = Math.max(log.base.index + 1, last - MAX_VIEW_ENTRIES + 1);
  const cached = log.range(Math.max(firstIndex, log.firstCachedIndex), last);
  const entries = Array.from({ length: last + 1 - firstIndex }, (_, offset): EntryView => {
    const entry = cached[firstIndex + offset - (cached[0]?.index ?? 0)];
    const term = log.termAt(firstIndex + offset) ?? 0;
    return entry === undefined ? [term, ''] : entryView(term, entry.command);
  });
  return {
    base: log.base.index,
    snapshot: snapshot.index,
    commit: commitIndex,
    last,
    entries,
    ...configurationsView(cached),
  };
}

export function configurationsView(entries: readonly Entry[]): Pick<LogView, 'configurations'> {
  const configurations = entries.flatMap(({ index, term, command }) =>
    isConfiguration(command)
      ? [{ index, term, voters: command.voters, ...(command.old && { old: command.old }) }]
      : [],
  );
  return configurations.length === 0 ? {} : { configurations };
}

export function entryView(term: number, command: unknown): EntryView {
  const text = describeCommand(command);
  const { op, key, value } = (command ?? {}) as Readonly<Record<string, unknown>>;
  if (op !== 'set' || typeof key !== 'string' || typeof value !== 'string') return [term, text];
  const set = {
    key: truncateText(key, MAX_VIEW_CHARACTERS),
    value: truncateText(value, MAX_VIEW_CHARACTERS),
  };
  return [term, text, set];
}

function describeCommand(command: unknown): string {
  if (command === null) return 'no-op';
  if (isConfiguration(command)) {
    const { nodes, voters, old } = command;
    const learners = Object.keys(nodes).filter(id => !voters.includes(id) && !old?.includes(id));
    const text = `voters ${old === undefined ? '' : `${old.join(',')} and `}${voters.join(',')}`;
    return learners.length === 0 ? text : `${text}, learners ${learners.join(',')}`;
  }
  if (typeof command !== 'object') return truncateText(String(command), MAX_VIEW_CHARACTERS);
  const { op, key, prefix, value } = command as Readonly<Record<string, unknown>>;
  const parts = [op, key ?? prefix, value].filter(part => typeof part === 'string');
  return parts.map(part => truncateText(part, MAX_VIEW_CHARACTERS)).join(' ');
}

/** What the lab's web page shows of a peer message. */
export interface MessageView {
  readonly type: string;
  readonly term?: number;
  /** How many entries it carries. */
  readonly entries?: number;
  /** Set on a vote response. */
  readonly granted?: boolean;
  /** Whether it belongs to a pre-vote. */
  readonly pre?: boolean;
}

export function messageViewOf(message: { readonly type: string }): MessageView {
  const { type, term, entries, granted, pre } = message as Readonly<Record<string, unknown>>;
  return {
    type: String(type),
    ...(typeof term === 'number' && { term }),
    ...(Array.isArray(entries) && entries.length > 0 && { entries: entries.length }),
    ...(typeof granted === 'boolean' && { granted }),
    ...(pre === true && { pre }),
  };
}
