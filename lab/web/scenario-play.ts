import { type LogView, messageViewOf, viewOf } from '../../server/replica/view.ts';
import { Store } from '../../server/state/store.ts';
import { messageOf } from '../../sim/checks/violation.ts';
import type { CoreCluster } from '../../sim/core/core-cluster.ts';
import { Scenario } from '../../sim/core/scenario.ts';
import type { Message } from '../../src/raft/messages.ts';
import { DecisionTracer } from './sandbox/decision-tracer.ts';
import { type InFlightMessage, Scene, type SceneSource, type TimeControl } from './sandbox/scene.ts';
import { webStage } from './sandbox/stages.ts';
import { StoryReads } from './story-reads.ts';
import { sentenceFor } from './story-sentences.ts';

/** The duration of a step, and the fraction of that duration during which messages move. */
const STEP_MS = 1_000;
const MESSAGE_TRAVEL_FRACTION = 0.85;

/** A line of a scenario, as the page shows it. */
interface StoryLine {
  /** A comment for the reader, or the sentence that describes the command. */
  readonly text: string;
  /** Undefined for a comment. */
  readonly command?: string;
}

/**
 * Animates a scenario script from the tests. If a command delivers messages in several rounds, each round is a step, so that
 * people can see the messages. The result is the same as in the test.
 */
export class ScenarioPlayer implements SceneSource, TimeControl {
  readonly title: string;
  readonly lines: readonly StoryLine[];
  readonly end: number;
  pace = 1;
  readonly isScenario = true;
  readonly #stage: number;
  readonly #decisionTracer = new DecisionTracer();
  readonly #store = new Store();
  scene: Scene;
  #stepIterator: Iterator<void>;
  #stepCount = 0;
  #reads = new StoryReads();
  /** The index of the current line. In the last step, it is the number of lines. */
  line = 0;
  /** The violation at which the scenario has stopped, if the code has a mistake. */
  failure: string | undefined;

  constructor(stage: number, text: string) {
    const [title = '', ...lines] = text.trimEnd().split('\n');
    this.title = title.replace(/^# /, '');
    this.lines = lines.flatMap((line): StoryLine[] => {
      if (line.startsWith('#')) return [{ text: line.replace(/^# /, '') }];
      const sentence = sentenceFor(line);
      return sentence === undefined ? [] : [{ text: sentence, command: line }];
    });
    this.#stage = stage;
    [this.scene, this.#stepIterator] = this.#restart();
    while (this.#nextStep());
    this.end = this.#stepCount * STEP_MS;
    [this.scene, this.#stepIterator] = this.#restart();
    this.#nextStep();
  }

  #restart(): [Scene, Iterator<void>] {
    this.#stepCount = 0;
    this.line = 0;
    this.failure = undefined;
    this.#reads = new StoryReads();
    const { make } = webStage(this.#stage);
    const makeCore = make?.('n1');
    if (makeCore === undefined) throw new Error(`there are no scenarios of stage ${this.#stage}`);
    const scenario = new Scenario((...args) => this.#decisionTracer.instrument(makeCore(...args)));
    const scene = new Scene(this.#stage, 50);
    return [scene, this.#playUntilFailure(scene, scenario)];
  }

  get history(): TimeControl {
    return this;
  }

  /** Whether the last step is shown, which follows the last command. */
  get hasEnded(): boolean {
    return this.line === this.lines.length;
  }

  /** A comment comes before the commands that it explains. The one after the last command describes the last picture. */
  get comment(): string {
    const before = this.lines.slice(0, this.line);
    const end = this.hasEnded
      ? before.length
      : before.findLastIndex(({ command }) => command === undefined) + 1;
    const start = before.slice(0, end).findLastIndex(({ command }) => command !== undefined) + 1;
    return before
      .slice(start, end)
      .map(({ text }) => text)
      .join(' ');
  }

  /** A sentence for each read so far, with its answer if it has one. */
  get reads(): readonly string[] {
    return this.#reads.sentences;
  }

  /** Begins the next step. Returns false at the end of the scenario. */
  #nextStep(): boolean {
    this.scene.now = this.#stepCount * STEP_MS;
    if (this.#stepIterator.next().done === true) return false;
    this.#stepCount += 1;
    return true;
  }

  advance(milliseconds: number): void {
    const scene = this.scene;
    const next = scene.now + milliseconds * this.pace;
    if (next < this.#stepCount * STEP_MS || !this.#nextStep()) scene.now = Math.min(next, this.end);
  }

  stepForward(): void {
    this.#nextStep();
  }

  stepBack(): void {
    this.goTo(Math.max(0, this.#stepCount - 2) * STEP_MS);
  }

  goTo(timeMs: number): void {
    const targetStep = Math.min(Math.floor(timeMs / STEP_MS) + 1, this.end / STEP_MS);
    if (targetStep < this.#stepCount) [this.scene, this.#stepIterator] = this.#restart();
    while (this.#stepCount < targetStep && this.#nextStep());
    this.scene.now = Math.max(timeMs, (this.#stepCount - 1) * STEP_MS);
  }

  *#playUntilFailure(scene: Scene, scenario: Scenario): Generator<void> {
    try {
      yield* this.#play(scene, scenario);
    } catch (error) {
      if (scenario.cluster !== undefined) this.#updateScene(scene, scenario.cluster);
      this.failure = `Violated: ${messageOf(error)}.`;
      scene.addEvent('alarm', this.failure);
      yield;
    }
  }

  /** Plays the scenario and yields after each animation step. Messages move in one step and arrive in the next. */
  *#play(scene: Scene, scenario: Scenario): Generator<void> {
    for (const [lineIndex, { text, command: line }] of this.lines.entries()) {
      if (line === undefined) continue;
      this.line = lineIndex;
      scene.addEvent('story', text);
      const [command, from, to, count] = line.trim().split(/\s+/);
      const { cluster } = scenario;
      if (command === 'deliver' && from === undefined && cluster !== undefined) {
        while (this.#launchMessages(scene, cluster, () => true)) {
          yield;
          cluster.deliverRound();
          this.#updateScene(scene, cluster);
        }
      } else if (cluster !== undefined && (command === 'round' || command === 'deliver')) {
        const maxMessages = Number(count ?? Number.POSITIVE_INFINITY);
        const isMoving = (flight: InFlightMessage, position: number) =>
          command === 'round' || (flight.from === from && flight.to === to && position < maxMessages);
        if (this.#launchMessages(scene, cluster, isMoving)) yield;
      } else if (cluster !== undefined && command === 'arrive' && from !== undefined && to !== undefined) {
        const message = scenario.sentOn(from, to)[Number(count) - 1];
        if (message !== undefined) {
          this.#launchMessage(scene, cluster, from, to, message);
          yield;
        }
      }
      scenario.run(line);
      this.#reads.onCommand(line);
      if (scenario.cluster === undefined) continue;
      this.#updateScene(scene, scenario.cluster);
      yield;
    }
    this.line = this.lines.length;
    yield;
  }

  /** Starts the animation of outgoing messages. Returns false if there are none. */
  #launchMessages(
    scene: Scene,
    cluster: CoreCluster,
    isMoving: (flight: InFlightMessage, position: number) => boolean,
  ): boolean {
    const waiting = messagesInFlight(cluster, (from, to, message, position) => {
      const flight = this.#toInFlightMessage(from, to, message);
      return isMoving(flight, position) ? launched(flight, scene) : flight;
    });
    scene.inFlight = waiting;
    scene.version += 1;
    return waiting.some(({ arrives }) => arrives !== Number.POSITIVE_INFINITY);
  }

  /** Starts the animation of one message, which is no longer on its link if it arrives for a second time. */
  #launchMessage(scene: Scene, cluster: CoreCluster, from: string, to: string, message: Message): void {
    const index = cluster.queue(from, to).indexOf(message);
    const isMoving = (flight: InFlightMessage, position: number) =>
      flight.from === from && flight.to === to && position === index;
    if (!this.#launchMessages(scene, cluster, isMoving))
      scene.inFlight = [...scene.inFlight, launched(this.#toInFlightMessage(from, to, message), scene)];
  }

  #toInFlightMessage(from: string, to: string, message: Message): InFlightMessage {
    const rule = this.#decisionTracer.stackOfMessage(message);
    return { ...messageViewOf(message), from, to, sent: 0, arrives: Number.POSITIVE_INFINITY, rule };
  }

  #updateScene(scene: Scene, cluster: CoreCluster): void {
    for (const id of cluster.ids) {
      const isRunning = cluster.isRunning(id);
      const view = isRunning ? viewOf(cluster.core(id), this.#store) : undefined;
      const diskLog = isRunning ? undefined : diskLogOf(cluster, id);
      scene.updateNode(
        id,
        isRunning ? 'running' : 'killed',
        view,
        this.#decisionTracer.stacksOfNode(id),
        diskLog,
      );
    }
    for (const answer of this.#reads.answerConfirmedReads(cluster)) scene.addEvent('request', answer);
    scene.cuts = new Set(cluster.cuts);
    scene.inFlight = messagesInFlight(cluster, (from, to, message) =>
      this.#toInFlightMessage(from, to, message),
    );
  }
}

function launched(flight: InFlightMessage, { now }: Scene): InFlightMessage {
  return { ...flight, sent: now, arrives: now + STEP_MS * MESSAGE_TRAVEL_FRACTION };
}

/** All messages in flight, in order. `position` is the message's index in its link's queue. */
function messagesInFlight(
  cluster: CoreCluster,
  toFlight: (from: string, to: string, message: Message, position: number) => InFlightMessage,
): InFlightMessage[] {
  return cluster.ids.flatMap(from =>
    cluster.ids.flatMap(to =>
      cluster.queue(from, to).map((message, position) => toFlight(from, to, message, position)),
    ),
  );
}

function diskLogOf(cluster: CoreCluster, id: string): LogView {
  const { entries, commit } = cluster.durable(id);
  const last = entries.at(-1)?.index ?? commit;
  const base = last - entries.length;
  return { base, snapshot: base, commit, last, entries: entries.map(({ term }) => [term, 'on disk']) };
}
