import { join } from 'node:path';
import type { NodeReport, ReportRequest } from '../../server/ports/parent-messages.ts';
import {
  configurationsView,
  entryView,
  MAX_VIEW_CHARACTERS,
  MAX_VIEW_KEYS,
  messageViewOf,
  type NodeView,
} from '../../server/replica/view.ts';
import { isConfiguration } from '../../src/raft/configuration.ts';
import { truncateText } from '../../src/wire/text.ts';
import { fetchReply, type NodeProcess } from '../cluster/node-process.ts';
import type { ObservedView } from '../cluster/view-changes.ts';
import { LogTail } from './log-tail.ts';
import { ObservedProgress, type ReplicationStatus } from './observed-progress.ts';
import type { PeerMessage } from './wiretap.ts';

/** Each look at a node costs it a connection, so even slow motion looks no more often than this. */
const MIN_LOOK_INTERVAL_MS = 100;
/** Messages beyond this limit are counted, but not included in a report. */
const MAX_REPORTED_MESSAGES = 100;
const FIRST_STAGE_WITH_ELECTIONS = 6;

/** A small server's reply to `status`. That of stage 0 has only the first three fields. */
export interface SmallStatus extends ReplicationStatus {
  readonly rev: number;
  readonly keys: number;
  readonly role: 'single' | 'leader' | 'candidate' | 'follower';
  readonly leader?: { readonly id: string } | null;
  readonly commit?: number;
  readonly members?: readonly { readonly id: string; readonly role: string; readonly lag?: number }[];
}

interface ListReply {
  readonly entries?: readonly { readonly key: string; readonly value: string }[];
}

/**
 * Makes the reports for a small server that the production server makes itself. They come from what anybody can see:
 * the replies to `status` and `list`, the log file, and the messages on the network.
 */
export class Observer {
  readonly #node: NodeProcess;
  readonly #stage: number;
  readonly #onReport: (report: NodeReport) => void;
  readonly #log: LogTail | undefined;
  readonly #progress = new ObservedProgress();
  #timers: NodeJS.Timeout[] = [];
  #isDetailed = false;
  #isLooking = false;
  #lastViewJson = '';
  #listed: { pid: number | undefined; rev: number; keys: NodeView['keys'] } | undefined;
  #messages: NodeReport['messages'][number][] = [];
  #counts: Record<string, number> = {};
  /** `status` does not tell a candidate from a node that only asks for pre-votes. */
  #asksForPreVotes = false;
  /** A leader that has stepped down still has its own vote, but is no candidate in that term. */
  #lastLedTerm = 0;
  #sentSnapshot = 0;

  constructor(
    node: NodeProcess,
    stage: number,
    data: string | undefined,
    onReport: (report: NodeReport) => void,
  ) {
    this.#node = node;
    this.#stage = stage;
    this.#onReport = onReport;
    this.#log = data === undefined ? undefined : new LogTail(join(data, 'log.ndjson'));
  }

  /** Starts over with a report of the whole state, or stops if `every` is 0. */
  configure({ every, isDetailed }: ReportRequest): void {
    this.#stop();
    if (every === 0) return;
    this.#isDetailed = isDetailed;
    this.#lastViewJson = '';
    this.#timers = [
      setInterval(() => this.#reportMessages(), every).unref(),
      setInterval(() => void this.#look(), Math.max(every, MIN_LOOK_INTERVAL_MS)).unref(),
    ];
  }

  onDown(): void {
    this.#stop();
    this.#progress.reset();
  }

  #stop(): void {
    for (const timer of this.#timers.splice(0)) clearInterval(timer);
    this.#messages = [];
    this.#counts = {};
  }

  onSent(to: string, message: PeerMessage): void {
    if (message.type === 'request-vote') this.#asksForPreVotes = message.pre === true;
    this.#progress.onSent(to, message);
    if (this.#timers.length === 0) return;
    this.#counts[to] = (this.#counts[to] ?? 0) + 1;
    if (this.#isDetailed && this.#messages.length < MAX_REPORTED_MESSAGES)
      this.#messages.push({ ...messageViewOf(message), to, at: performance.now() });
  }

  /** Called with the messages that other nodes send to this one. */
  onAddressed(from: string, message: PeerMessage): void {
    this.#progress.onAddressed(from, message);
    if (message.type === 'install') this.#sentSnapshot = Number(message.lastIndex);
  }

  #reportMessages(): void {
    if (Object.keys(this.#counts).length === 0) return;
    const now = performance.now();
    const messages = this.#messages.splice(0).map(message => ({ ...message, at: now - message.at }));
    this.#onReport({ raftline: 'report', messages, counts: this.#counts });
    this.#counts = {};
  }

  async #look(): Promise<void> {
    if (this.#isLooking || this.#node.state !== 'running') return;
    this.#isLooking = true;
    // A server that a student has changed may reply with anything. Its picture then stays as it was.
    const view = await this.#fetchView().catch(() => undefined);
    this.#isLooking = false;
    const json = JSON.stringify(view);
    if (view === undefined || json === this.#lastViewJson || this.#timers.length === 0) return;
    this.#lastViewJson = json;
    this.#onReport({ raftline: 'report', view, messages: [], counts: {} });
  }

  async #fetchView(): Promise<ObservedView | undefined> {
    const status = await fetchReply<SmallStatus>(this.#node, { op: 'status' });
    if (status?.role === undefined) return undefined;
    // The file is read after the status, so it has every entry that the status counts.
    this.#log?.update();
    const { role, term = 0, rev } = status;
    const vote = this.#stage < FIRST_STAGE_WITH_ELECTIONS ? undefined : this.#log?.vote;
    const votedFor = vote?.term === term ? vote.votedFor : null;
    if (role === 'leader') this.#lastLedTerm = term;
    const isCampaigning = votedFor === this.#node.id && term !== this.#lastLedTerm && !this.#asksForPreVotes;
    const isPreCandidate = role === 'candidate' && !isCampaigning;
    return {
      role: role === 'single' ? 'leader' : isPreCandidate ? 'pre-candidate' : role,
      term,
      votedFor,
      leader: status.leader?.id ?? null,
      ...(this.#log && this.#viewOfLog(this.#log, status)),
      rev,
      size: status.keys,
      keys: await this.#fetchKeys(rev),
    };
  }

  #viewOfLog({ entries, lastIndex, snapshotIndex }: LogTail, status: SmallStatus): Partial<ObservedView> {
    const members = status.members ?? [];
    const ids = members.map(({ id }) => id);
    // `status` lists the voters of a joint configuration together.
    const latest = entries.map(({ command }) => command).findLast(isConfiguration);
    const voters = members.filter(({ role }) => role === 'voter').map(({ id }) => id);
    return {
      log: {
        base: snapshotIndex,
        snapshot: snapshotIndex,
        commit: Math.min(status.commit ?? 0, lastIndex),
        last: lastIndex,
        entries: entries.map(({ term, command }) => entryView(term, command)),
        ...configurationsView(entries),
      },
      ...(status.role === 'leader' && { progress: this.#progress.viewOf(status) }),
      members: ids,
      ...(latest?.old === undefined ? { voters } : { voters: latest.voters, old: latest.old }),
      ...(latest !== undefined && !ids.includes(this.#node.id) && { isRemoved: true }),
      sentSnapshot: this.#sentSnapshot,
    };
  }

  /** Values may be large, so they are listed only after a change. */
  async #fetchKeys(rev: number): Promise<NodeView['keys']> {
    const { pid } = this.#node;
    if (this.#listed?.rev === rev && this.#listed.pid === pid) return this.#listed.keys;
    const request = { op: 'list', values: true, limit: MAX_VIEW_KEYS, read: 'stale' };
    const reply = await fetchReply<ListReply>(this.#node, request);
    if (reply?.entries === undefined) return this.#listed?.keys ?? [];
    const shorten = (text: string) => truncateText(text, MAX_VIEW_CHARACTERS);
    const keys = reply.entries.map(({ key, value }) => [shorten(key), shorten(value)] as const);
    this.#listed = { pid, rev, keys };
    return keys;
  }
}
