import { type Process, Scene, type Source } from '../../sim/core/scene.ts';
import type { MessageView, NodeView } from '../../src/replica/view.ts';

/** Milliseconds of a tick at real speed. */
const TICK = 50;

/** The nodes report at least this often, in milliseconds. */
const LAG = 400;

/** The events that the lab sends to a page (see `lab/cluster/live.ts`). */
type Event =
  | {
      readonly type: 'state';
      readonly stage: number;
      readonly processes: Readonly<Record<string, Process>>;
      readonly cuts: readonly (readonly [from: string, to: string])[];
      readonly delays: readonly (readonly [id: string, milliseconds: number])[];
      readonly pace: number;
      readonly load: number;
    }
  | { readonly type: 'view'; readonly node: string; readonly view: NodeView }
  | {
      readonly type: 'sent';
      readonly node: string;
      readonly messages: readonly (MessageView & { readonly to: string; readonly at: number })[];
      readonly counts: Readonly<Record<string, number>>;
      readonly delays: Readonly<Record<string, number>>;
    }
  | { readonly type: 'told'; readonly number: number; readonly text: string };

/** The connection to the lab. */
export interface Connection {
  /** Runs a command, and resolves with the text to print. */
  execute(line: string): Promise<string>;
}

/** The real nodes of a lab. Their time is real, so it cannot be stopped or turned back. */
export class LiveLab implements Source {
  readonly scene: Scene;
  readonly #connection: Connection;
  #pace = 1;
  /** The number of the last command that was shown. */
  #heard = 0;
  readonly #processes = new Map<string, Process>();

  constructor(stage: number, connection: Connection) {
    this.scene = new Scene(stage, TICK);
    this.scene.lag = LAG;
    this.#connection = connection;
  }

  get pace(): number {
    return this.#pace;
  }

  set pace(pace: number) {
    void this.execute(pace === 1 ? 'speed 1' : `speed 1/${Math.round(1 / pace)}`);
  }

  pass(milliseconds: number): void {
    this.scene.now += milliseconds;
    this.scene.land();
  }

  async execute(line: string): Promise<string> {
    try {
      return await this.#connection.execute(line);
    } catch (error) {
      return `the lab does not answer: ${error instanceof Error ? error.message : error}`;
    }
  }

  /** Called when the connection to the lab is lost. What the nodes do is unknown until the lab answers again. */
  lose(): void {
    if (this.scene.silence !== undefined) return;
    this.scene.silence = 'The lab does not answer. It may have ended.';
    for (const id of this.#processes.keys()) this.scene.see(id, 'ended', undefined);
    this.#processes.clear();
    this.scene.cuts = new Set();
    this.scene.tell('alarm', 'the lab does not answer');
  }

  hear(event: Event): void {
    const { scene } = this;
    switch (event.type) {
      case 'state':
        scene.silence = undefined;
        this.#pace = event.pace;
        scene.tick = TICK / event.pace;
        scene.cuts = new Set(event.cuts.map(([from, to]) => `${from} ${to}`));
        scene.delays = new Map(event.delays);
        scene.load = event.load;
        this.#seeProcesses(event.processes);
        return;
      case 'view': {
        // The last report of a node may arrive after it was killed.
        const process = this.#processes.get(event.node);
        if (process !== undefined && (isUp(process) || process === 'starting'))
          scene.see(event.node, process, event.view);
        return;
      }
      case 'sent':
        for (const [to, count] of Object.entries(event.counts)) scene.count(event.node, to, count);
        for (const { at, ...message } of event.messages) {
          const sent = scene.now - at;
          const isLost = scene.cuts.has(`${event.node} ${message.to}`);
          const arrives = sent + Math.max(1, event.delays[message.to] ?? 0);
          scene.send({ ...message, from: event.node, sent, arrives, isLost });
        }
        return;
      case 'told':
        if (event.number <= this.#heard) return; // after a lost connection, the lab sends all events again
        this.#heard = event.number;
        scene.tell('told', event.text);
    }
  }

  #seeProcesses(processes: Readonly<Record<string, Process>>): void {
    for (const id of this.#processes.keys()) {
      if (Object.hasOwn(processes, id)) continue;
      this.#processes.delete(id);
      this.scene.leave(id);
      this.scene.tell('members', `${id} has left the cluster`);
    }
    for (const [id, process] of Object.entries(processes)) {
      const before = this.#processes.get(id);
      this.#processes.set(id, process);
      this.scene.see(id, process, isUp(process) ? this.scene.nodes.get(id)?.view : undefined);
      if (before !== undefined && before !== process)
        this.scene.tell(process === 'running' ? 'repair' : 'fault', `${id} is ${process}`);
    }
  }
}

function isUp(process: Process): boolean {
  return process === 'running' || process === 'paused';
}
