import type { NodeReport } from '../../src/ports/parent-messages.ts';
import { truncateText } from '../../src/wire/text.ts';
import type { Cluster } from './cluster.ts';
import type { NodeProcess } from './node-process.ts';
import type { LiveFeed } from './page-server.ts';
import { Session } from './session.ts';

/** The polling interval for state that nodes do not report: processes, links and load. */
const POLL_INTERVAL_MS = 100;
/** How many recent commands a newly opened page receives. */
const MAX_RECENT_COMMANDS = 30;
const MAX_COMMAND_CHARS = 200;

/** Reports the events of a lab to open pages, and runs their commands. Does nothing while no page is open. */
export class LiveCluster implements LiveFeed {
  readonly #cluster: Cluster;
  readonly #session: Session;
  readonly #watchers = new Set<(event: string) => void>();
  readonly #views = new Map<string, unknown>();
  /** The latest commands, numbered so that a page that reconnects can skip those it already has. */
  readonly #recentCommands: { readonly number: number; readonly text: string; readonly at: number }[] = [];
  readonly #startedAt = performance.now();
  #timer: NodeJS.Timeout | undefined;
  #lastStateJson = '';

  constructor(cluster: Cluster, onCommand: (line: string, reply: string) => void) {
    this.#cluster = cluster;
    this.#session = new Session(cluster, {
      onDone: (line, reply) => {
        onCommand(line, reply);
        this.recordCommand(line, reply);
      },
      showsBothSides: true,
    });
  }

  watch(listener: (event: string) => void): () => void {
    this.#watchers.add(listener);
    const stopWatching = this.#cluster.watch();
    this.#timer ??= setInterval(() => this.#pollState(), POLL_INTERVAL_MS).unref();
    this.#lastStateJson = '';
    this.#pollState();
    for (const [node, view] of this.#views) listener(JSON.stringify({ type: 'view', node, view }));
    for (const command of this.#recentCommands) listener(JSON.stringify({ type: 'told', ...command }));
    return () => {
      this.#watchers.delete(listener);
      stopWatching();
      if (this.#watchers.size > 0) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
      this.#views.clear(); // the nodes report their whole state again when the next page opens
    };
  }

  async execute(line: string): Promise<string> {
    if (/^\s*(quit|exit)\s*$/.test(line)) return 'the page cannot stop the lab: type quit in its terminal';
    return this.#session.execute(line);
  }

  /** Called after each command, from the prompt or from a page, with its output. */
  recordCommand(line: string, reply: string): void {
    const outcome = outcomeOf(reply);
    const truncated = truncateText(line, MAX_COMMAND_CHARS);
    const text = outcome === '' ? truncated : `${truncated}: ${outcome}`;
    const command = { number: (this.#recentCommands.at(-1)?.number ?? 0) + 1, text };
    this.#recentCommands.push({ ...command, at: this.#now });
    if (this.#recentCommands.length > MAX_RECENT_COMMANDS) this.#recentCommands.shift();
    this.#broadcast({ type: 'told', ...command });
    if (this.#timer !== undefined) this.#pollState();
  }

  report({ id }: NodeProcess, { view, messages, counts }: NodeReport): void {
    if (this.#watchers.size === 0) return;
    if (view !== undefined) {
      this.#pollState(); // a page must learn of the process before it gets the node's first report
      this.#views.set(id, view);
      this.#broadcast({ type: 'view', node: id, view });
    }
    const delays = Object.keys(counts).map(to => [to, this.#cluster.delayOf(id, to)] as const);
    this.#broadcast({ type: 'sent', node: id, messages, counts, delays: Object.fromEntries(delays) });
  }

  #pollState(): void {
    const { stage, nodes, cuts, delays, pace, load } = this.#cluster;
    const processes = Object.fromEntries(nodes.map(({ id, state }) => [id, state]));
    for (const id of this.#views.keys())
      if (processes[id] !== 'running' && processes[id] !== 'paused') this.#views.delete(id);
    const state = { type: 'state', stage: stage.number, processes, cuts, delays, pace, load };
    const text = JSON.stringify(state);
    if (text === this.#lastStateJson) return;
    this.#lastStateJson = text;
    this.#broadcast(state);
  }

  /** Milliseconds since the lab started. All pages show this time, whenever they were opened. */
  get #now(): number {
    return Math.round(performance.now() - this.#startedAt);
  }

  #broadcast(event: object): void {
    if (this.#watchers.size === 0) return;
    const text = JSON.stringify({ ...event, now: this.#now });
    for (const listener of this.#watchers) listener(text);
  }
}

/** The error code of a reply, or `done`. A read during a partition has a reply from each side. */
export function outcomeOf(output: string): string {
  const replies = [...output.matchAll(/^(\S+) .*?"ok":(?:true|false,"error":\{"code":"(\w+)")/gm)];
  return replies.map(([, id, code = 'done']) => (replies.length > 1 ? `${code} at ${id}` : code)).join(', ');
}
