import { type LabCluster, type LabNode, NoAnswer } from '../cluster/commands.ts';
import { Session } from '../cluster/session.ts';
import type { History, Scene, Source } from '../../sim/core/scene.ts';
import { type Deed, type Done, TimedCluster, type TimedOptions } from '../../sim/core/timed-cluster.ts';
import { OPS } from '../../src/wire/ops.ts';

/** The most milliseconds that pass in one frame. So a page that was in the background does not catch up. */
const MOST_PASSED = 100;
/** The most milliseconds of a step to the next event. */
const MOST_STEP = 2_000;
/** The most moments that are kept for stepping back. */
const MOST_MOMENTS = 5_000;

/**
 * A simulated cluster in this browser, with the commands of the lab. A seed and the list of actions determine its history. So
 * time can be turned back, and continues in the same way until there is a new action.
 */
export class Sandbox implements Source, LabCluster, History {
  pace = 0.1;
  readonly stage: number;
  readonly #options: TimedOptions;
  readonly #session = new Session(this);
  #cluster: TimedCluster;
  #deeds: Done[] = [];
  /** The actions that are still in the future, after time was turned back. */
  #ahead: Done[] = [];
  #moments: number[] = [];
  #end = 0;

  constructor(options: TimedOptions) {
    this.#options = options;
    this.stage = options.stage;
    this.#cluster = new TimedCluster(options);
  }

  get scene(): Scene {
    return this.#cluster.scene;
  }

  get history(): History {
    return this;
  }

  async execute(line: string): Promise<string> {
    if (/^\s*(quit|exit)\s*$/.test(line)) return 'this cluster runs in the page, and ends when you close it';
    return this.#session.execute(line);
  }

  // Time.

  pass(milliseconds: number): void {
    this.#to(this.#cluster.now + Math.min(milliseconds, MOST_PASSED) * this.pace);
  }

  /** Lets time pass up to a moment, and repeats the recorded actions. */
  #to(at: number): void {
    for (let next = this.#ahead[0]; next !== undefined && next.at <= at; next = this.#ahead[0]) {
      this.#ahead.shift();
      this.#cluster.advance(next.at);
      this.#deeds.push(next);
      this.#cluster.do(next.deed, next.reply);
    }
    const { version } = this.scene;
    this.#cluster.advance(at);
    if (this.scene.version !== version) this.#note();
  }

  #note(): void {
    const { now } = this.#cluster;
    if ((this.#moments.at(-1) ?? -1) < now) this.#moments.push(now);
    if (this.#moments.length > MOST_MOMENTS) this.#moments.shift();
    this.#end = Math.max(this.#end, now);
  }

  get end(): number {
    return this.#end;
  }

  goTo(at: number): void {
    const { now } = this.#cluster;
    if (at >= now) {
      this.#to(at);
      return;
    }
    const known = this.scene;
    const all = [...this.#deeds, ...this.#ahead];
    this.#deeds = all.filter(done => done.at <= at);
    this.#ahead = all.filter(done => done.at > at);
    this.#moments = this.#moments.filter(moment => moment <= at);
    this.#cluster = new TimedCluster(this.#options);
    this.#cluster.repeat(Math.max(0, at), this.#deeds, known);
  }

  step(): void {
    const next = this.#ahead[0];
    const most = Math.min(MOST_STEP, next === undefined ? MOST_STEP : next.at - this.#cluster.now);
    this.#cluster.step(Math.max(0, most));
    this.#to(this.#cluster.now);
    this.#note();
  }

  back(): void {
    const { now } = this.#cluster;
    const before = this.#moments.findLast(moment => moment < now);
    this.goTo(before ?? Math.max(0, now - MOST_PASSED));
  }

  // What the commands need.

  #do(deed: Deed, reply?: (line: string | undefined) => void): void {
    this.#ahead = [];
    this.#end = this.#cluster.now;
    this.#deeds.push({ at: this.#cluster.now, deed, reply });
    this.#cluster.do(deed, reply);
    this.#note();
  }

  get ids(): readonly string[] {
    return this.#cluster.ids;
  }

  get nodes(): readonly LabNode[] {
    return this.ids.map(id => this.node(id));
  }

  get cuts(): LabCluster['cuts'] {
    return this.#cluster.cuts;
  }

  get delays(): LabCluster['delays'] {
    return this.#cluster.delays;
  }

  get load(): number {
    return this.#cluster.load;
  }

  set load(rate: number) {
    this.#do({ do: 'load', rate });
  }

  node(id: string): LabNode {
    if (!this.ids.includes(id))
      throw new Error(`there is no node ${JSON.stringify(id)}: there are ${this.ids.join(', ')}`);
    const state = () => this.#cluster.processOf(id) ?? 'ended';
    const isAlive = () => state() === 'running' || state() === 'paused';
    const needs = (is: boolean) => {
      if (!is) throw new Error(`${id} is ${state()}`);
    };
    return {
      id,
      address: id,
      pid: undefined,
      exit: undefined,
      state: state(),
      kill: async () => {
        needs(isAlive());
        this.#do({ do: 'kill', node: id });
      },
      stop: async () => this.#do({ do: 'stop', node: id }),
      restart: async () => this.#do({ do: 'start', node: id }),
      pause: () => {
        needs(state() === 'running');
        this.#do({ do: 'pause', node: id });
      },
      resume: () => {
        needs(state() === 'paused');
        this.#do({ do: 'resume', node: id });
      },
      ask: (line, _timeout) => this.#ask(id, line),
    };
  }

  /** There is no timeout here, because the simulated node uses simulated time for it. */
  #ask(id: string, line: string): Promise<string> {
    if (this.#cluster.processOf(id) !== 'running' && this.#cluster.processOf(id) !== 'paused')
      return Promise.reject(new NoAnswer('nobody listens there', true));
    return new Promise((resolve, reject) => {
      this.#do({ do: 'ask', node: id, line }, reply => {
        if (reply === undefined) reject(new NoAnswer('no answer: the node has ended or is paused', false));
        else resolve(reply);
      });
    });
  }

  partition(groups: readonly (readonly string[])[]): void {
    for (const id of groups.flat()) this.node(id);
    this.#do({ do: 'partition', groups });
  }

  cut(from: string, to: string): void {
    this.#do({ do: 'cut', from: this.node(from).id, to: this.node(to).id });
  }

  mend(from: string, to: string): void {
    this.#do({ do: 'mend', from: this.node(from).id, to: this.node(to).id });
  }

  reset(from: string, to: string): void {
    this.#do({ do: 'reset', from: this.node(from).id, to: this.node(to).id });
  }

  heal(): void {
    this.#do({ do: 'heal' });
  }

  delay(id: string, milliseconds: number): void {
    this.#do({ do: 'delay', node: this.node(id).id, milliseconds });
  }

  async add(named?: string): Promise<LabNode> {
    this.#needsMembership();
    const numbers = this.ids.map(id => Number(/^n(\d+)$/.exec(id)?.[1] ?? 0));
    const removed = this.#deeds.map(({ deed }) => (deed.do === 'remove' ? Number(deed.node.slice(1)) : 0));
    const id = named ?? `n${Math.max(...numbers, ...removed) + 1}`;
    if (this.ids.includes(id)) throw new Error(`${id} is a node already: name another, or none`);
    this.#do({ do: 'add', node: id });
    return this.node(id);
  }

  async remove(id: string): Promise<void> {
    this.#needsMembership();
    this.#do({ do: 'remove', node: this.node(id).id });
  }

  #needsMembership(): void {
    const { stage } = OPS['add-learner'];
    if (this.stage >= stage) return;
    const words = `members change from stage ${stage} on; this is stage ${this.stage}`;
    this.scene.tell('members', `refused: ${words}`);
    throw new Error(words);
  }
}
