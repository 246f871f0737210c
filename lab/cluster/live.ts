import type { Report } from '../../src/wire/status.ts';
import { shortened } from '../../src/wire/text.ts';
import type { Cluster } from './cluster.ts';
import type { NodeProcess } from './node-process.ts';
import type { Live } from './page-server.ts';
import { Session } from './session.ts';

/** Milliseconds between two checks of what nodes do not report themselves: processes, links, and the load. */
const LOOK = 100;
/** The number of latest commands that a page gets when it opens. */
const MOST_TOLD = 30;
/** Characters of a command that a page shows. */
const MOST_SHOWN = 200;

/** Reports the events of a lab to open pages, and runs their commands. Does nothing while no page is open. */
export class LiveCluster implements Live {
  readonly #cluster: Cluster;
  readonly #session: Session;
  readonly #watchers = new Set<(event: string) => void>();
  readonly #views = new Map<string, unknown>();
  /** The latest commands with consecutive numbers. So a page that reconnects knows which ones it has already. */
  readonly #told: { readonly number: number; readonly text: string }[] = [];
  #timer: NodeJS.Timeout | undefined;
  #state = '';

  /** `onCommand` is called with each command from a page. */
  constructor(cluster: Cluster, onCommand: (line: string, answer: string) => void) {
    this.#cluster = cluster;
    this.#session = new Session(cluster, (line, answer) => {
      onCommand(line, answer);
      this.did(line, answer);
    });
  }

  watch(hear: (event: string) => void): () => void {
    this.#watchers.add(hear);
    this.#cluster.isWatched = true;
    this.#timer ??= setInterval(() => this.#look(), LOOK).unref();
    this.#state = '';
    this.#look();
    for (const [node, view] of this.#views) hear(JSON.stringify({ type: 'view', node, view }));
    for (const told of this.#told) hear(JSON.stringify({ type: 'told', ...told }));
    return () => {
      this.#watchers.delete(hear);
      if (this.#watchers.size > 0) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
      this.#views.clear(); // nobody reports until the next page opens
      this.#cluster.isWatched = false;
    };
  }

  async execute(line: string): Promise<string> {
    if (/^\s*(quit|exit)\s*$/.test(line)) return 'the lab ends where it was started: type quit there';
    return this.#session.execute(line);
  }

  /** Called after each command, from the prompt or from a page. `answer`: what was printed. */
  did(line: string, answer: string): void {
    const refusal = /"ok":false,"error":\{"code":"(\w+)"/.exec(answer)?.[1];
    const outcome = refusal ?? (answer.includes('{"ok":true') ? 'done' : undefined);
    const short = shortened(line, MOST_SHOWN);
    const text = outcome === undefined ? short : `${short}: ${outcome}`;
    const told = { number: (this.#told.at(-1)?.number ?? 0) + 1, text };
    this.#told.push(told);
    if (this.#told.length > MOST_TOLD) this.#told.shift();
    this.#tell({ type: 'told', ...told });
    if (this.#timer !== undefined) this.#look();
  }

  /** Called with each report of a node. */
  report({ id }: NodeProcess, { view, messages, counts }: Report): void {
    if (view !== undefined) {
      this.#look(); // so that a page knows of the process before it hears from it
      this.#views.set(id, view);
      this.#tell({ type: 'view', node: id, view });
    }
    const delays = Object.keys(counts).map(to => [to, this.#cluster.delayOf(id, to)] as const);
    this.#tell({ type: 'sent', node: id, messages, counts, delays: Object.fromEntries(delays) });
  }

  #look(): void {
    const { stage, nodes, cuts, delays, pace, load } = this.#cluster;
    const processes = Object.fromEntries(nodes.map(({ id, state }) => [id, state]));
    for (const id of this.#views.keys())
      if (processes[id] !== 'running' && processes[id] !== 'paused') this.#views.delete(id);
    const state = { type: 'state', stage: stage.number, processes, cuts, delays, pace, load };
    const text = JSON.stringify(state);
    if (text === this.#state) return;
    this.#state = text;
    this.#tell(state);
  }

  #tell(event: object): void {
    if (this.#watchers.size === 0) return;
    const text = JSON.stringify(event);
    for (const hear of this.#watchers) hear(text);
  }
}
