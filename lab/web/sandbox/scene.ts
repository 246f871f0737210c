import type { LogView, MessageView, NodeView } from '../../../server/replica/view.ts';
import type { ErrorCode } from '../../../src/wire/errors.ts';
import { type Decision, diffViews } from '../../cluster/view-changes.ts';
import { FIRST_STAGE_WITH_CLUSTER } from '../address.ts';

/** The process states that the lab's `status` command prints. */
export type ProcessState = 'starting' | 'running' | 'paused' | 'stopping' | 'stopped' | 'killed' | 'ended';

export interface SceneNode {
  readonly id: string;
  readonly process: ProcessState;
  /** The node's last reported state; undefined before its first report. */
  readonly view: NodeView | undefined;
  /** The log on the disk of a node that is down. If the source cannot read that disk, it is the last reported log. */
  readonly storedLog?: LogView | undefined;
  /** When the node last reported its election timer. The timer animation extrapolates from this time. */
  readonly seenAt: number;
}

export interface InFlightMessage extends MessageView {
  readonly from: string;
  readonly to: string;
  readonly sent: number;
  readonly arrives: number;
  /** The link is cut, so the message is drawn only as far as the cut. */
  readonly isLost?: boolean;
  /** The source line that sent the message. Known only if the core runs in this browser. */
  readonly rule?: DecisionStack | undefined;
}

/** A stack trace that locates the source line of a Raft decision. `stack` is read only when it is displayed. */
export interface DecisionStack {
  readonly stack: string | undefined;
}

/** Where a node has last made each kind of decision. */
export type DecisionStacks = Partial<Record<Decision, DecisionStack>>;

/** The page has an icon for each kind. */
export type EventKind =
  | 'leader'
  | 'stands'
  | 'vote'
  | 'log'
  | 'snapshot'
  | 'members'
  | 'fault'
  | 'repair'
  | 'request'
  | 'told'
  | 'story'
  | 'alarm';

/** How a client's request ended. */
export interface SceneReply {
  readonly op: 'set' | 'remove' | 'get';
  /** The key, or the prefix of a `remove`. */
  readonly key: string;
  /** False if the node replied with an error, or did not reply. */
  readonly ok: boolean;
  readonly code: ErrorCode | undefined;
  /** The value that a `get` returned. */
  readonly value: unknown;
}

export interface SceneEvent {
  readonly at: number;
  readonly kind: EventKind;
  readonly text: string;
  readonly node?: string | undefined;
  /** Set if a step of Raft has caused the event. */
  readonly decision?: Decision;
  readonly rule?: DecisionStack | undefined;
  /** The term of the election that this event belongs to. */
  readonly election?: number | undefined;
  readonly reply?: SceneReply;
  /** Set on a membership change that this stage does not support. */
  readonly isRefused?: boolean;
}

/** The events of an election, in causal order. */
const ELECTION_EVENT_ORDER: readonly EventKind[] = ['stands', 'vote', 'leader'];

/** The data source that the page displays: a simulation, a scenario, or a live lab. */
export interface SceneSource {
  /** The current scene. Rewinding replaces the object. */
  readonly scene: Scene;
  /** The speed of the cluster's time: 1 is real time, 0.1 a tenth of it. */
  pace: number;
  /** Called in each frame with the real milliseconds since the last one. */
  advance(milliseconds: number): void;
  /** Runs a command of the lab, and resolves with the text to print. Never rejects. */
  execute?(line: string): Promise<string>;
  /** Present if the source can be paused and rewound. */
  readonly history?: TimeControl;
  /** True for a scenario, whose messages are drawn individually at any playback speed. */
  readonly isScenario?: boolean;
}

/** A timeline that can be played forwards and backwards. */
export interface TimeControl {
  /** The earliest time that can be shown, if it is not 0. */
  readonly start?: number;
  /** The latest time that was shown. */
  readonly end: number;
  goTo(time: number): void;
  /** Steps to the next or the previous event. */
  stepForward(): void;
  stepBack(): void;
}

const FIRST_ELECTION_STAGE = 6;
const MAX_EVENTS = 400;
/** Above this, link rates are shown instead of individual messages. */
const MAX_IN_FLIGHT_MESSAGES = 400;
const RATE_WINDOW_MS = 1_000;

/**
 * The display model for every kind of source: cores in this browser, a scenario, a simulated seed, or the real nodes of a
 * lab. A source reports node states, and the scene derives events by diffing them. Times are milliseconds of cluster time
 * since the start.
 */
export class Scene {
  readonly stage: number;
  /** The duration of a tick in milliseconds. */
  tick: number;
  now = 0;
  readonly nodes = new Map<string, SceneNode>();
  /** Directed links that are cut, as `from to`. */
  cuts: ReadonlySet<string> = new Set();
  /** The extra network delay of each node in milliseconds. */
  delays: ReadonlyMap<string, number> = new Map();
  inFlight: InFlightMessage[] = [];
  /** The load in writes per second. */
  load = 0;
  /** Why no node states are available; undefined while the nodes report. */
  noReportsReason: string | undefined;
  /** Labels, by node id, that are displayed instead of the node's role. */
  remarks: ReadonlyMap<string, string> = new Map();
  /** For each membership change that has no answer yet, a sentence that says why. */
  waits: readonly string[] = [];
  maxReportLagMs = 0;
  readonly events: SceneEvent[] = [];
  /** Incremented on every visible change, so that unchanged frames are not redrawn. */
  version = 0;
  /** Message counts per link, from which the rates are computed. */
  readonly #linkRates = new Map<string, { from: number; count: number; before: number }>();

  constructor(stage: number, tick: number) {
    this.stage = stage;
    this.tick = tick;
  }

  /** Updates the state of a node, and adds an event for each change. A node's first report adds no events. */
  updateNode(
    id: string,
    process: ProcessState,
    view: NodeView | undefined,
    stacks?: DecisionStacks,
    diskLog?: LogView,
  ): void {
    const before = this.nodes.get(id);
    const isSameTimer = before?.view?.timer?.elapsed === view?.timer?.elapsed;
    const seenAt = before !== undefined && isSameTimer ? before.seenAt : this.now;
    const storedLog = view === undefined ? (diskLog ?? before?.view?.log ?? before?.storedLog) : undefined;
    this.nodes.set(id, { id, process, view, storedLog, seenAt });
    if (before?.view !== undefined && view !== undefined) {
      for (const { kind, text, decision, election } of diffViews(id, before.view, view))
        this.addEvent(kind, text, { node: id, decision, rule: stacks?.[decision], election });
    }
    this.version += 1;
  }

  removeNode(id: string): void {
    this.nodes.delete(id);
    this.dropMessages(({ from, to }) => from === id || to === id);
  }

  addMessage(flight: InFlightMessage): void {
    // A jump in time passes many messages without a frame that would remove them.
    if (this.inFlight.length >= MAX_IN_FLIGHT_MESSAGES) this.removeArrived();
    if (this.inFlight.length < MAX_IN_FLIGHT_MESSAGES) this.inFlight.push(flight);
    this.version += 1;
  }

  /** Counts messages that are not reported one by one. */
  countMessages(from: string, to: string, messages: number): void {
    const link = `${from} ${to}`;
    const rate = this.#linkRates.get(link);
    const age = this.now - (rate?.from ?? 0);
    if (rate === undefined || age >= 2 * RATE_WINDOW_MS)
      this.#linkRates.set(link, { from: this.now, count: messages, before: 0 });
    else if (age >= RATE_WINDOW_MS)
      this.#linkRates.set(link, { from: rate.from + RATE_WINDOW_MS, count: messages, before: rate.count });
    else rate.count += messages;
  }

  /** The messages per second on a link. */
  rateOf(from: string, to: string): number {
    const rate = this.#linkRates.get(`${from} ${to}`);
    if (rate === undefined || this.now - rate.from > 2 * RATE_WINDOW_MS) return 0;
    const share = Math.min(1, (this.now - rate.from) / RATE_WINDOW_MS);
    return rate.before * (1 - share) + rate.count;
  }

  removeArrived(): void {
    if (this.inFlight.some(({ arrives }) => arrives <= this.now))
      this.inFlight = this.inFlight.filter(({ arrives }) => arrives > this.now);
  }

  dropMessages(isLost: (flight: InFlightMessage) => boolean): void {
    this.inFlight = this.inFlight.filter(flight => !isLost(flight));
    this.version += 1;
  }

  addEvent(kind: EventKind, text: string, details: Partial<Omit<SceneEvent, 'kind' | 'text'>> = {}): void {
    const { election, at: reportedAt = this.now } = details;
    const laterIndex = election === undefined ? -1 : this.#findLaterElectionEvent(kind, election, reportedAt);
    const insertAt = laterIndex === -1 ? this.events.length : laterIndex;
    const at = this.events[laterIndex]?.at ?? reportedAt;
    this.events.splice(insertAt, 0, { kind, text, ...details, at });
    if (this.events.length > MAX_EVENTS) this.events.shift();
    this.version += 1;
  }

  /** Replaces all events with these, which are in the order of their reports. */
  replaceEvents(events: readonly SceneEvent[]): void {
    this.events.length = 0;
    this.version += 1;
    for (const { kind, text, ...details } of events) this.addEvent(kind, text, details);
  }

  /**
   * Nodes report independently, so a vote may be reported before its RequestVote. Returns the index of the first recent event
   * that must follow an event of this kind, or -1.
   */
  #findLaterElectionEvent(kind: EventKind, election: number, reportedAt: number): number {
    const order = ELECTION_EVENT_ORDER.indexOf(kind);
    return this.events.findIndex(
      event =>
        event.election === election &&
        reportedAt - event.at <= this.maxReportLagMs &&
        ELECTION_EVENT_ORDER.indexOf(event.kind) > order,
    );
  }

  /** The first stages have one server, and so neither roles nor messages between nodes. */
  get isSingleServer(): boolean {
    return this.stage < FIRST_STAGE_WITH_CLUSTER;
  }

  /** The leaders with their terms. There is at most one in each term. */
  get leaders(): readonly { readonly id: string; readonly term: number }[] {
    return [...this.nodes.values()].flatMap(({ id, process, view }) =>
      view?.role === 'leader' && (process === 'running' || process === 'paused')
        ? [{ id, term: view.term }]
        : [],
    );
  }
}

/** Suggests a first experiment that the stage can carry out. */
export function suggestExperiment({ stage }: Scene): string {
  return stage < FIRST_ELECTION_STAGE
    ? `Kill the leader, and see that no node takes its place. Elections begin at stage ${FIRST_ELECTION_STAGE}.`
    : 'Kill the leader, and see which node follows.';
}

/** Says why the page knows no node's keys, if it does not. The real server of stages 0 and 1 sends no reports. */
export function explainUnknownKeys(scene: Scene): string | undefined {
  const nodes = [...scene.nodes.values()];
  if (nodes.some(({ view }) => view !== undefined)) return undefined;
  return nodes.some(({ process }) => process === 'running')
    ? 'No node reports its keys. To read one, type: get /app/db'
    : 'No node runs, so nobody can read a key.';
}

/** The caption of a node. */
export function describeRole({ isSingleServer }: Scene, { id, process, view }: SceneNode): string {
  if (process !== 'running') return process;
  if (view === undefined || isSingleServer) return 'runs';
  const { role, isRemoved, members, voters = [], old = [] } = view;
  // A leader that removes itself leads although its configuration no longer has it (§6).
  if (role === 'leader' || members === undefined) return role;
  if (isRemoved) return 'removed';
  if (members.length === 0) return 'waits for a cluster';
  return role === 'follower' && members.includes(id) && ![...voters, ...old].includes(id) ? 'learner' : role;
}

/** Describes which node leads. Two nodes may both consider themselves leader, but never in the same term. */
export function describeLeadership({ noReportsReason, stage, leaders, isSingleServer }: Scene): string {
  if (noReportsReason !== undefined) return noReportsReason;
  const [first, ...others] = [...leaders].sort((a, b) => b.term - a.term);
  if (isSingleServer) return 'There is only one node. If it fails, nothing replaces it.';
  if (first === undefined) return 'There is no leader, so nothing can be changed.';
  if (stage < FIRST_ELECTION_STAGE) return `${first.id} always leads.`;
  const staleLeaders = others.map(({ id, term }) => `${id} still believes that it leads term ${term}`);
  return `${first.id} leads term ${first.term}${staleLeaders.length > 0 ? `; ${staleLeaders.join(', ')}` : ''}.`;
}
