import type { CoreCluster } from '../../sim/core/core-cluster.ts';
import { Rules } from '../../sim/core/rules.ts';
import { Scenario } from '../../sim/core/scenario.ts';
import { type Flight, type History, Scene, type Source } from '../../sim/core/scene.ts';
import { webStage } from '../../sim/core/stages.ts';
import { Store } from '../../src/state/store.ts';
import type { Message } from '../../src/raft/messages.ts';
import { messageViewOf, viewOf } from '../../src/replica/view.ts';

/** Milliseconds of a step, and the part of it in which messages move. */
const STEP = 1_000;
const FLIGHT = 0.85;

/** A line of a scenario, as the page shows it. */
interface StoryLine {
  readonly text: string;
  /** A comment for the reader, not a command. */
  readonly isComment: boolean;
}

/**
 * Shows a scenario of the tests as a picture. If a command delivers messages in several rounds, each round is a step, so that
 * people can see the messages. The result is the same as in the test.
 */
export class ScenarioPlay implements Source, History {
  readonly title: string;
  readonly lines: readonly StoryLine[];
  readonly end: number;
  pace = 1;
  readonly isStory = true;
  readonly #stage: number;
  readonly #rules = new Rules();
  readonly #store = new Store();
  #scene: Scene;
  #moves: Iterator<void>;
  #steps = 0;
  /** The index of the current line. */
  line = 0;

  constructor(stage: number, text: string) {
    const [title = '', ...lines] = text.trimEnd().split('\n');
    this.title = title.replace(/^# /, '');
    this.lines = lines.map(line => ({ text: line.replace(/^# /, ''), isComment: line.startsWith('#') }));
    this.#stage = stage;
    [this.#scene, this.#moves] = this.#begin();
    while (this.#next());
    this.end = this.#steps * STEP;
    [this.#scene, this.#moves] = this.#begin();
    this.#next();
  }

  #begin(): [Scene, Iterator<void>] {
    this.#steps = 0;
    this.line = 0;
    const { make } = webStage(this.#stage);
    const makeCore = make?.('n1');
    if (makeCore === undefined) throw new Error(`there are no scenarios of stage ${this.#stage}`);
    const scenario = new Scenario((...given) => this.#rules.watch(makeCore(...given)));
    const scene = new Scene(this.#stage, 50);
    return [scene, this.#play(scene, scenario)];
  }

  get scene(): Scene {
    return this.#scene;
  }

  get history(): History {
    return this;
  }

  /** Begins the next step. Returns false at the end of the scenario. */
  #next(): boolean {
    this.#scene.now = this.#steps * STEP;
    if (this.#moves.next().done === true) return false;
    this.#steps += 1;
    return true;
  }

  pass(milliseconds: number): void {
    const scene = this.#scene;
    const next = scene.now + milliseconds * this.pace;
    if (next < this.#steps * STEP || !this.#next()) scene.now = Math.min(next, this.end);
  }

  step(): void {
    this.#next();
  }

  back(): void {
    this.goTo(Math.max(0, this.#steps - 2) * STEP);
  }

  goTo(at: number): void {
    const wanted = Math.min(Math.floor(at / STEP) + 1, this.end / STEP);
    if (wanted < this.#steps) [this.#scene, this.#moves] = this.#begin();
    while (this.#steps < wanted && this.#next());
    this.#scene.now = Math.max(at, (this.#steps - 1) * STEP);
  }

  /** The parts of a step: first the messages move, and then they arrive. */
  *#play(scene: Scene, scenario: Scenario): Generator<void> {
    for (const [place, { text, isComment }] of this.lines.entries()) {
      if (isComment || text.trim() === '') continue;
      this.line = place;
      const [command, from, to, count] = text.trim().split(/\s+/);
      const { cluster } = scenario;
      if (command === 'deliver' && from === undefined && cluster !== undefined) {
        while (this.#fly(scene, cluster, () => true)) {
          yield;
          cluster.deliverRound();
          this.#look(scene, cluster);
        }
      } else if (cluster !== undefined && (command === 'round' || command === 'deliver')) {
        const most = Number(count ?? Number.POSITIVE_INFINITY);
        const isMoving = (flight: Flight, at: number) =>
          command === 'round' || (flight.from === from && flight.to === to && at < most);
        if (this.#fly(scene, cluster, isMoving)) yield;
      }
      scenario.run(text);
      if (scenario.cluster === undefined) continue;
      this.#look(scene, scenario.cluster);
      yield;
    }
  }

  /** Shows messages that leave. Returns false if there are none. */
  #fly(scene: Scene, cluster: CoreCluster, isMoving: (flight: Flight, at: number) => boolean): boolean {
    const waiting = travelling(cluster, (from, to, message, at) => {
      const flight = this.#flightOf(from, to, message);
      return isMoving(flight, at)
        ? { ...flight, sent: scene.now, arrives: scene.now + STEP * FLIGHT }
        : flight;
    });
    scene.flights = waiting;
    scene.version += 1;
    return waiting.some(({ arrives }) => arrives !== Number.POSITIVE_INFINITY);
  }

  /** A message in flight. */
  #flightOf(from: string, to: string, message: Message): Flight {
    const rule = this.#rules.ofMessage(message);
    return { ...messageViewOf(message), from, to, sent: 0, arrives: Number.POSITIVE_INFINITY, rule };
  }

  #look(scene: Scene, cluster: CoreCluster): void {
    for (const id of cluster.ids) {
      const isRunning = cluster.isRunning(id);
      const view = isRunning ? viewOf(cluster.core(id), this.#store) : undefined;
      scene.see(id, isRunning ? 'running' : 'killed', view, this.#rules.ofNode(id));
    }
    scene.cuts = new Set(cluster.cuts);
    scene.flights = travelling(cluster, (from, to, message) => this.#flightOf(from, to, message));
  }
}

/** All messages in flight, in order. `at` is the position on the link. */
function travelling(
  cluster: CoreCluster,
  shown: (from: string, to: string, message: Message, at: number) => Flight,
): Flight[] {
  return cluster.ids.flatMap(from =>
    cluster.ids.flatMap(to => cluster.queue(from, to).map((message, at) => shown(from, to, message, at))),
  );
}
