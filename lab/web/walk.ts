import type { Scene, Source } from '../../sim/core/scene.ts';
import { Sandbox } from './sandbox.ts';
import { castOf, type Since, sinceNow, type Tour } from './tour.ts';

const SIZE = 5;
/** A cluster runs for this many milliseconds before it is shown, so that it has elected its first leader. */
export const HEAD_START = 1_000;
/** The most milliseconds that this may take. */
const PATIENCE = 10_000;

/** Creates the cluster of a tour, with everything that is done before the first step. The same seed gives the same cluster. */
export function clusterFor(
  { stage, size = SIZE, before = [] }: Tour,
  at = stage,
  seed = 1 + Math.floor(Math.random() * 1e6),
): Sandbox {
  const cluster = new Sandbox({ stage: at, size, seed });
  cluster.goTo(HEAD_START);
  while (cluster.scene.leaders.length === 0 && cluster.scene.now < PATIENCE)
    cluster.goTo(cluster.scene.now + HEAD_START);
  for (const line of before) void cluster.execute(line);
  if (before.length > 0) cluster.goTo(cluster.scene.now + HEAD_START);
  return cluster;
}

/** The progress of a person in a tour. */
export class Walk {
  readonly tour: Tour;
  /** Whether the steps run by themselves at the next stage, to show that nothing breaks there. */
  readonly isNext: boolean;
  /** The index of the current step. After the last step, the tour explains the reason. */
  at = 0;
  phase: 'to do' | 'waiting' | 'seen' = 'to do';
  /** The index of the answer that the reader has chosen for this step. */
  guess: number | undefined;
  readonly #source: Source;
  readonly #run: (line: string) => unknown;
  /** The cluster when the tour began, and when the step began. */
  readonly #began: Since;
  #since: Since;

  /** `run` carries out a command. */
  constructor(tour: Tour, source: Source, run: (line: string) => unknown, isNext = false) {
    this.tour = tour;
    this.#source = source;
    this.#run = run;
    this.isNext = isNext;
    this.#began = sinceNow(source.scene);
    this.#since = this.#began;
    if (isNext) this.do();
  }

  /** The commands of the current step, for the cluster as it is now. */
  commands(scene: Scene): readonly string[] {
    return this.tour.steps[this.at]?.does(castOf(scene)) ?? [];
  }

  /** Whether the reader has predicted what the current step will show. */
  get mayDo(): boolean {
    return this.guess !== undefined;
  }

  /** Runs the commands of the step. It can be repeated, if something else has happened to the cluster meanwhile. */
  do(): void {
    const { scene } = this.#source;
    const commands = this.commands(scene);
    const pace = this.tour.steps[this.at]?.pace;
    if (this.phase === 'to do') this.#since = sinceNow(scene);
    if (pace !== undefined) this.#source.pace = pace;
    this.phase = 'waiting';
    // The commands do not wait for each other, since two clients may write at the same time.
    for (const line of commands) this.#run(line);
  }

  /** Begins the next step. */
  next(): void {
    this.at += 1;
    this.phase = 'to do';
    this.guess = undefined;
    if (this.isNext && this.at < this.tour.steps.length) this.do();
  }

  /** Checks whether the awaited result has appeared. Returns true if something has changed. */
  look(): boolean {
    const { scene } = this.#source;
    const { steps, next } = this.tour;
    const step = steps[this.at];
    if (this.phase === 'seen') return false;
    if (!this.isNext) {
      if (this.phase !== 'waiting' || step?.until(scene, this.#since) !== true) return false;
    } else if (step !== undefined) {
      if ((step.atNext ?? step.until)(scene, this.#since)) this.next();
      return false;
    } else if (next?.until(scene, this.#began) !== true) return false;
    this.phase = 'seen';
    return true;
  }
}
